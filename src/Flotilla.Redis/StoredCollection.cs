using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;
using Flotilla.Redis.Hashes;
using Flotilla.Redis.SortedSets;
using Flotilla.Redis.Streams;
using Flotilla.Redis.Strings;

namespace Flotilla.Redis;

/// <summary>
/// Reads a list, set, sorted set, stream or large hash without a running replica, for example from a backup. It walks the collection's
/// B+tree page by page, so the limits of a command do not apply.
/// </summary>
/// <remarks>A missing page is a <see cref="MalformedPayloadException"/>.</remarks>
/// <param name="root">The value of its record.</param>
/// <param name="findHidden">Returns a hidden record; one with an empty value if there is none.</param>
public sealed class StoredCollection(Root root, Func<byte[], Record> findHidden)
{
    /// <summary>The value of its record.</summary>
    public Root Root => root;

    /// <summary>
    /// Each element as the arguments that add it: an item or member; name and value; score and member; id and fields. A hash's field with a
    /// TTL has its expiry time in milliseconds as a third part.
    /// </summary>
    public IEnumerable<ReadOnlyMemory<byte>[]> Elements() => root.Type switch
    {
        RecordType.List => WithPrefix([]).Select(static item => new[] { item.Value }),
        RecordType.Set => WithPrefix([]).Select(static member => new[] { Members.NameOf(member.Key) }),
        RecordType.Hash => Fields(),

        // The keys that begin with 0xFF are the sorted set's index by score.
        RecordType.SortedSet => WithPrefix([byte.MaxValue]).Select(ScoredSet.Ranked)
            .Select(static scored => new[] { Doubles.TextOf(scored.Score), scored.Member }),
        _ => new StoredStream(this).Entries(),
    };

    /// <summary>The elements whose keys begin with a prefix, in their order.</summary>
    internal IEnumerable<Element> WithPrefix(byte[] prefix) =>
        From(new Page(0, root.Height, root.Top), prefix).TakeWhile(element => element.Key.Span.StartsWith(prefix));

    // The expiry times are in the same order as the fields, so one pass over both pairs them.
    private IEnumerable<ReadOnlyMemory<byte>[]> Fields()
    {
        var shiftMs = root.ExpiringFields > 0 ? FieldTimer.Read(RequireHidden(FieldTimer.KeyOf(root.Id.Span))).ShiftMs : 0;
        using var expiries = WithPrefix([FieldExpiries.ByField]).GetEnumerator();
        var hasMoreExpiries = expiries.MoveNext();
        foreach (var (key, value) in WithPrefix([]).TakeWhile(static element => element.Key.Span[0] < FieldExpiries.ByField))
        {
            if (hasMoreExpiries && expiries.Current.Key.Span[1..].SequenceEqual(key.Span))
            {
                var expiresAtMs = BinaryPrimitives.ReadInt64BigEndian(expiries.Current.Value.Span) + shiftMs;
                yield return [Members.NameOf(key), value, NumberCommands.TextOf(expiresAtMs)];
                hasMoreExpiries = expiries.MoveNext();
            }
            else
            {
                yield return [Members.NameOf(key), value];
            }
        }
    }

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
        return new Page(number, parent.Height - 1, RequireHidden(Root.KeyOf(HiddenKind.Page, root.Id.Span, number)).Value);
    }

    private Record RequireHidden(byte[] key) =>
        findHidden(key) is { Value.IsEmpty: false } record ? record : throw new MalformedPayloadException("a page is missing", 0);
}
