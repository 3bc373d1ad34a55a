using System.Buffers.Binary;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Hashes;
using Flotilla.Topology;

namespace Flotilla.Redis.Elements;

/// <summary>
/// Encodes the members of sets and sorted sets, and the field names of large hashes, as keys of a <see cref="Collection"/> (the B+tree that
/// stores them). A key begins with a hash of the member, which is called its position.
/// </summary>
/// <remarks>
/// <code>
/// key = position:u32 (big-endian, below 2^31)   member
/// </code>
/// Members are thus ordered by position. So a scan can use a position as its cursor: a small number that stays valid through all
/// changes, at every node. A <em>step</em> is the unit in which a command's work is limited (<see cref="DataRun.Spend"/>).
/// </remarks>
internal static class Members
{
    /// <summary>The number of bytes that are hashed or compared in one step.</summary>
    public const int BytesOfStep = 128;

    /// <summary>The steps for each element that is sorted.</summary>
    public const int StepsOfSorting = 2;

    public static byte[] KeyOf(ReadOnlyMemory<byte> member) => KeyAt(PositionOfName(member.Span), member.Span);

    public static uint PositionOfName(ReadOnlySpan<byte> member)
    {
        var hash = new StableHash(0);
        hash.Add(member);
        return (uint)(hash.Value >> 33); // The highest 31 bits.
    }

    public static byte[] KeyAt(uint position, ReadOnlySpan<byte> member = default)
    {
        var key = new byte[sizeof(uint) + member.Length];
        BinaryPrimitives.WriteUInt32BigEndian(key, position);
        member.CopyTo(key.AsSpan(sizeof(uint)));
        return key;
    }

    public static ReadOnlyMemory<byte> NameOf(ReadOnlyMemory<byte> key) => key[sizeof(uint)..];

    public static uint PositionOf(ReadOnlyMemory<byte> key) => BinaryPrimitives.ReadUInt32BigEndian(key.Span);

    /// <summary>
    /// The number of members. A sorted set stores each member twice: the first half of its elements has the keys described here, and the
    /// second half is ordered by score. In a hash, the elements for the TTLs follow the fields (<see cref="FieldExpiries"/>).
    /// </summary>
    public static long CountOf(Collection collection) => collection.Type switch
    {
        RecordType.SortedSet => collection.Count / 2,
        RecordType.Hash => collection.Count - (2 * FieldExpiries.CountIn(collection.Head.Span)),
        _ => collection.Count,
    };

    /// <summary>
    /// Returns the keys of the members that the arguments name, from index <c>first</c> on, taking every <c>step</c>-th argument.
    /// Prefetches their pages from the disk in one batch.
    /// </summary>
    public static byte[][] Expect(DataRun call, Collection collection, int first, int step = 1)
    {
        var memberCount = (call.Count - first + step - 1) / step; // The division rounds up.
        var keys = new byte[memberCount][];
        RequireSearches(call, keys.Length);
        for (var i = 0; i < keys.Length; i++)
        {
            keys[i] = KeyOf(call[first + (i * step)]);
        }

        collection.Expect(keys);
        return keys;
    }

    /// <summary>
    /// Fails a command that has too few steps left for this many searches, before it takes memory and reads pages for them.
    /// </summary>
    public static void RequireSearches(DataRun call, long count)
    {
        var affordableSearches = (call.Limits.Steps - call.Steps) / Collection.StepsOfSearch;
        call.Spend(count > affordableSearches ? long.MaxValue : 0); // Spending more than the limit ends the command.
    }

    /// <summary>Sorts new elements and appends them. Their keys must be distinct, and greater than all keys in the collection.</summary>
    public static void Append(DataRun call, Collection collection, List<Element> elements)
    {
        call.Spend(elements.Count * StepsOfSorting);
        collection.Append(Sort(elements));
    }

    public static List<Element> Sort(List<Element> elements)
    {
        elements.Sort(static (a, b) => a.Key.Span.SequenceCompareTo(b.Key.Span));
        return elements;
    }
}
