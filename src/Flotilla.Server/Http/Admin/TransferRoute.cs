namespace Flotilla.Server.Http.Admin;

/// <summary><c>/raft/transfer</c> makes another voter the leader of a shard.</summary>
internal static class TransferRoute
{
    /// <summary>Parses the field <c>shard</c>, and the optional <c>nodeid</c>.</summary>
    public static AdminCommand? Parse(AdminForm form)
    {
        var shards = form.Shards();
        var node = form["nodeid"] is { } name ? form.NodeNamed(name, shards) : default;
        if (shards.Only is not { } shard)
        {
            return form.Refuse("\"shard\" is needed: the number of the shard whose leadership you want to transfer.");
        }

        var audit = node.IsNone ? $"shard {shard}" : $"{node} shard {shard}";
        return new(audit, (changes, timeout) => changes.TransferAsync(shard, node, timeout)) { Node = node };
    }
}
