using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;
using Flotilla.Redis.SortedSets;
using Flotilla.Redis.Streams;

namespace Flotilla.Redis;

/// <summary>
/// Reads a list, set, sorted set, stream or large hash without a running replica, for example from a backup. It walks the collection's
/// B+tree page by page, so the limits of a command do not apply.
/// </summary>
/// <remarks>A missing page is a <see cref="MalformedPayloadException"/>.</remarks>
/// <param name="root">The value of its record.</param>
/// <param name="pageOf">Returns the value of a hidden record; empty if there is none.</param>
public sealed class StoredCollection(Root root, Func<byte[], ReadOnlyMemory<byte>> pageOf)
{
    /// <summary>The value of its record.</summary>
    public Root Root => root;

    /// <summary>Each element as the arguments that add it: an item or member; name and value; score and member; id and fields.</summary>
    public IEnumerable<ReadOnlyMemory<byte>[]> Elements() => root.Type switch
    {
        RecordType.List => WithPrefix([]).Select(static item => new[] { item.Value }),
        RecordType.Set => WithPrefix([]).Select(static member => new[] { Members.NameOf(member.Key) }),
        RecordType.Hash => WithPrefix([]).Select(static field => new[] { Members.NameOf(field.Key), field.Value }),

        // The keys that begin with 0xFF are the sorted set's index by score.
        RecordType.SortedSet => WithPrefix([byte.MaxValue]).Select(ScoredSet.Ranked)
            .Select(static scored => new[] { Doubles.TextOf(scored.Score), scored.Member }),
        _ => new StoredStream(this).Entries(),
    };

    /// <summary>The elements whose keys begin with a prefix, in their order.</summary>
    internal IEnumerable<Element> WithPrefix(byte[] prefix) =>
        From(new Page(0, root.Height, root.Top), prefix).TakeWhile(element => element.Key.Span.StartsWith(prefix));

    // The elements below a page from a key on. Items of lists have empty keys, so an empty key is not searched.
    private IEnumerable<Element> From(Page page, byte[] key)
    {
        var rank = 0L;
        var start = key.Length == 0 ? 0 : page.Find(key, ref rank).Start;
        var cells = page.Cells().Where(cell => cell.Start >= start);
        return page.Height == 0 ? cells.Select(page.ElementOf) : cells.SelectMany(cell => From(ChildOf(page, cell), key));
    }

    private Page ChildOf(Page parent, Cell cell)
    {
        var number = parent.LinkOf(cell).Number;
        var bytes = pageOf(Root.KeyOf(HiddenKind.Page, root.Id.Span, number));
        return bytes.IsEmpty ? throw new MalformedPayloadException("a page is missing", 0) : new Page(number, parent.Height - 1, bytes);
    }
}
