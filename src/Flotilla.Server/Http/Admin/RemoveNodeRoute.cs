using Flotilla.Node;
using Flotilla.Raft;

namespace Flotilla.Server.Http.Admin;

/// <summary>The routes that remove a node from shards, with the fields <c>nodeid</c>, <c>shard</c> and <c>revoke</c>.</summary>
internal static class RemoveNodeRoute
{
    /// <summary><c>/raft/leave</c>.</summary>
    public static AdminCommand? Parse(AdminForm form)
    {
        var removal = Read(form);
        if ((form["dryRun"] ?? form["dry-run"]) is not null)
        {
            return form.Refuse("The dry run has a route of its own: POST /raft/plan-leave.");
        }

        return new(removal.Audit, RunAsync) { Node = removal.Node };

        Task<ChangeAnswer> RunAsync(IClusterChanges changes, TimeSpan timeout) => removal.Revokes
            ? new NodeRemoval(changes, form.Served.Cluster.Users, form.Served.Gateway).RunAsync(removal.Node, timeout)
            : changes.RemoveNodeAsync(removal.Node, removal.Shards, timeout);
    }

    /// <summary><c>/raft/plan-leave</c>, which only says what the removal would do.</summary>
    public static AdminCommand ParseDryRun(AdminForm form)
    {
        var removal = Read(form);
        return new(removal.Audit, (changes, _) => Task.FromResult(changes.PlanRemoval(removal.Node, removal.Shards, removal.Revokes)))
        {
            Node = removal.Node,
        };
    }

    private static Removal Read(AdminForm form)
    {
        var shards = form.Shards();
        return new Removal(form.Node(shards), shards, Revokes: form["revoke"] is "true");
    }

    private sealed record Removal(NodeId Node, ShardChoice Shards, bool Revokes)
    {
        public string Audit => $"{Node} {AdminForm.Describe(Shards)}{(Revokes ? " revoke" : "")}";
    }
}
