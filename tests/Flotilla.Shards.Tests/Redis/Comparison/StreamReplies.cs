namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>Takes out of the replies about streams what depends on a clock, on Redis's tree, or on features that Flotilla lacks.</summary>
internal static class StreamReplies
{
    // The fields of XINFO about idempotent producers and XNACK.
    private static readonly string[] NewerFields =
        ["idmp-duration", "idmp-maxsize", "pids-tracked", "iids-tracked", "iids-added", "iids-duplicates", "nacked-count"];

    public static Reply Comparable(string command, Reply reply) => command switch
    {
        "XPENDING" or "XINFO" => reply.Map(WithoutNewerFields).Map(static one => one with
        {
            Items = [.. one.Items.Select((item, at) => item is { Kind: ':', Line: not "-1" } && Varies(one, at) ? item.With("") : item)],
        }),
        "XREAD" when reply.IsError => reply.With(reply.Line.Replace("ID, '+', or '$'", "ID or '$'", StringComparison.Ordinal)),
        _ => reply,
    };

    private static Reply WithoutNewerFields(Reply map)
    {
        var fields = map.Items.Chunk(2).Where(static field => !NewerFields.Contains(field[0].Bulk, StringComparer.Ordinal));
        Reply[] items = [.. fields.SelectMany(static field => field)];
        return items.Length == map.Items.Length ? map : map with { Items = items, Line = $"{items.Length / (map.Kind == '%' ? 2 : 1)}" };
    }

    // A pending entry ends with its time and its number of deliveries.
    private static bool Varies(Reply row, int at) => row.Items is [.., { Kind: ':' }, { Kind: ':' }]
        ? at == row.Items.Length - 2
        : at > 0
            && row.Items[at - 1].Bulk is "idle" or "inactive" or "seen-time" or "active-time" or "radix-tree-keys" or "radix-tree-nodes";
}
