using System.Text;
using Flotilla.Wire.Resp;
using static Flotilla.Server.Requests.ElementPage;

namespace Flotilla.Cli.Rebuild;

/// <summary>The commands that build a stream with its groups, consumers and pending entries. For one reading.</summary>
/// <remarks>
/// Only an entry that exists can be claimed, and entries can only be appended. So entries and claims are merged by their ids, and a
/// pending entry that was deleted is added for a moment. That changes the stream's counters, which are therefore set last.
/// </remarks>
internal sealed class StreamSteps(CollectionSource source)
{
    // The next pending entries of each group, by the first one's id and the group's place.
    private readonly PriorityQueue<(ReadOnlyMemory<byte> Group, Queue<RespReply> Page), (UInt128 Id, int Place)> _pending = new();

    private UInt128? NextPending => _pending.TryPeek(out _, out var next) ? next.Id : null;

    /// <summary>Reads the stream up to the entry that is its last one now.</summary>
    public async IAsyncEnumerable<BuildStep> ReadAsync()
    {
        var stream = await source.AskAsync("XINFO STREAM");
        if (Field(stream, "last-generated-id") is not { } last)
        {
            yield break;
        }

        // No other command makes an empty stream.
        yield return new("XGROUP CREATE", Words("- 0 MKSTREAM"));
        yield return new("XGROUP DESTROY", Words("-"));
        var groups = ByName(await source.AskAsync("XINFO GROUPS"));
        foreach (var (place, (group, _)) in groups.Index())
        {
            yield return new("XGROUP CREATE", [group, .. Words("0")]);
            foreach (var (consumer, _) in ByName(await source.AskAsync("XINFO CONSUMERS", group)))
            {
                yield return new("XGROUP CREATECONSUMER", [group, consumer]);
            }

            await QueueAsync(group, place, [], First);
        }

        await foreach (var step in EntriesAsync(IdOf(last.Text)!.Value))
        {
            yield return step;
        }

        yield return new("XSETID", [last.Bytes], Field(stream, "entries-added") is not { } added ? ""
            : $"ENTRIESADDED {added.Integer} MAXDELETEDID {Field(stream, "max-deleted-entry-id")!.Text}");
        foreach (var (group, fields) in groups)
        {
            var read = Field(fields, "entries-read") is { Kind: RespReplyKind.Integer } count ? $"ENTRIESREAD {count.Integer}" : "";
            yield return new("XGROUP SETID", [group, Field(fields, "last-delivered-id")!.Bytes], read);
        }
    }

    private static RespReply? Field(IReadOnlyList<RespReply> pairs, string name) =>
        pairs.Chunk(2).FirstOrDefault(pair => pair[0].Text == name)?[^1];

    private static List<(ReadOnlyMemory<byte> Name, IReadOnlyList<RespReply> Fields)> ByName(IReadOnlyList<RespReply> maps) =>
    [
        .. maps.Select(static map => (Name: Field(map.Items, "name")!.Bytes, map.Items))
            .OrderBy(static one => Encoding.Latin1.GetString(one.Name.Span), StringComparer.Ordinal),
    ];

    private async IAsyncEnumerable<BuildStep> EntriesAsync(UInt128 last)
    {
        await using var entries = source.ElementsAsync().GetAsyncEnumerator(CancellationToken.None);
        var (entry, isEmpty) = (await NextEntryAsync(), true);
        while ((entry is null || NextPending < entry ? NextPending : entry) is { } id && id <= last)
        {
            var name = id == entry ? entries.Current[0] : _pending.Peek().Page.Peek().Items[0].Bytes;
            yield return new("XADD", id == entry ? entries.Current : [name, .. Words("- -")]);
            while (NextPending == id && _pending.TryDequeue(out var next, out var order))
            {
                // Its id, consumer, idle time and number of deliveries.
                var claim = next.Page.Dequeue().Items;
                var rest = Words($"0 {claim[0].Text} FORCE JUSTID RETRYCOUNT {claim[3].Integer}");
                yield return new("XCLAIM", [next.Group, claim[1].Bytes, .. rest], $"IDLE {claim[2].Integer}");
                await QueueAsync(next.Group, order.Place, next.Page, IdAfter(claim[0].Text));
            }

            if (id == entry)
            {
                (entry, isEmpty) = (await NextEntryAsync(), false);
            }
            else
            {
                // XSETID can't make a stream forget that XDEL was ever used.
                yield return isEmpty ? new("XTRIM", Words("MAXLEN 0")) : new("XDEL", [name]);
            }
        }

        async ValueTask<UInt128?> NextEntryAsync() =>
            await entries.MoveNextAsync() ? IdOf(Encoding.ASCII.GetString(entries.Current[0].Span)) : null;
    }

    private async ValueTask QueueAsync(ReadOnlyMemory<byte> group, int place, Queue<RespReply> page, string? from)
    {
        page = page.Count > 0 || from is null ? page : new(await source.AskAsync("XPENDING", [group, .. Words($"{from} + 200")]));
        if (page.TryPeek(out var first))
        {
            _pending.Enqueue((group, page), (IdOf(first.Items[0].Text)!.Value, place));
        }
    }
}
