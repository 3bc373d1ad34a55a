namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>Takes out of the replies about streams what depends on a clock, or on the tree that Redis keeps them in.</summary>
internal static class StreamReplies
{
    public static Reply Comparable(string command, Reply reply) => command switch
    {
        "XPENDING" or "XINFO" => reply.Map(static one => one with
        {
            Items = [.. one.Items.Select((item, at) => item is { Kind: ':', Line: not "-1" } && Varies(one, at) ? item.With("") : item)],
        }),
        _ => reply,
    };

    // A pending entry ends with its time and its number of deliveries.
    private static bool Varies(Reply row, int at) => row.Items is [.., { Kind: ':' }, { Kind: ':' }]
        ? at == row.Items.Length - 2
        : at > 0
            && row.Items[at - 1].Bulk is "idle" or "inactive" or "seen-time" or "active-time" or "radix-tree-keys" or "radix-tree-nodes";
}
