using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Raft;

namespace Flotilla.Server.Http.Admin;

/// <summary>The routes that add a node to shards.</summary>
internal static class AddNodeRoute
{
    /// <summary><c>/raft/join</c>, with the fields <c>nodeid</c>, <c>addr</c> and <c>shard</c>.</summary>
    public static AdminCommand? Parse(AdminForm form)
    {
        var shards = form.Shards();
        return CommandFor(form, form.Node(shards), form["addr"], shards);
    }

    /// <summary><c>/AddVoter/{address}/{id}</c> of the compatibility command <c>kvserver</c>, which has the fields in its path.</summary>
    public static AdminCommand? ParsePath(AdminForm form)
    {
        var addressAndId = form.Path["/AddVoter/".Length..];
        var slash = addressAndId.LastIndexOf('/');
        var hasAddressAndId = slash > 0 && slash < addressAndId.Length - 1;
        if (!hasAddressAndId)
        {
            return form.Refuse("The path is /AddVoter/HOST:RPC/ID.");
        }

        var shards = form.Shards();
        var node = form.NodeNamed(Uri.UnescapeDataString(addressAndId[(slash + 1)..]), shards);
        return CommandFor(form, node, Uri.UnescapeDataString(addressAndId[..slash]), shards);
    }

    private static AdminCommand? CommandFor(AdminForm form, NodeId node, string? addressText, ShardChoice shards)
    {
        HostPort? address = null;
        if (addressText is not null)
        {
            if (NodeRules.ReadAddress(addressText, "addr", out var parsed) is { } problem)
            {
                return form.Refuse(problem);
            }

            address = parsed;
        }

        var audit = $"{node} {(address is null ? "" : $"at {address} ")}{AdminForm.Describe(shards)}";
        return new(audit, (changes, timeout) => changes.AddNodeAsync(node, address, shards, timeout)) { Node = node };
    }
}
