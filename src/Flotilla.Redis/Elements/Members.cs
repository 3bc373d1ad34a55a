using System.Buffers.Binary;
using Flotilla.Redis.Collections;
using Flotilla.Topology;

namespace Flotilla.Redis.Elements;

/// <summary>How the members of sets and sorted sets, and the fields of large hashes, are keys of a <see cref="Collection"/>.</summary>
/// <remarks>
/// <code>
/// key = position:u32 (big-endian, below 2^31)   member
/// </code>
/// The position is a hash of the member. So the cursor of a scan is a small number that stays valid through all changes, at every node.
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
        return (uint)(hash.Value >> 33);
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

    /// <summary>The number of members. Their keys are the first of the collection.</summary>
    public static long CountOf(Collection collection) => collection.Type == RecordType.SortedSet ? collection.Count / 2 : collection.Count;

    /// <summary>The keys of the arguments from an index on. Their pages are requested together.</summary>
    public static byte[][] Expect(DataRun call, Collection collection, int first, int step = 1)
    {
        var keys = new byte[(call.Count - first + step - 1) / step][];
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
    public static void RequireSearches(DataRun call, long count) =>
        call.Spend(count > (call.Limits.Steps - call.Steps) / Collection.StepsOfSearch ? long.MaxValue : 0);

    /// <summary>Adds elements whose keys are distinct and above all others, in any order.</summary>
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
