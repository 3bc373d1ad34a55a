using Flotilla.Primitives;
using Flotilla.Redis.Collections;

namespace Flotilla.Redis.Streams;

/// <summary>
/// A view of one key range in the B+tree that stores a stream, such as its entries or the consumers of one group (<see cref="StreamValue"/>
/// lists the ranges). All keys of a section consist of its prefix and a stream id or a name.
/// <para>The last byte of the prefix must be below 255, because the section's end is found by incrementing that byte.</para>
/// </summary>
internal readonly struct Section(DataRun call, Collection elements, byte[] prefix)
{
    private const int NameBytesPerStep = 128;

    public long Count => End - Start;

    /// <summary>All elements, with their keys after the prefix.</summary>
    public IEnumerable<Element> All
    {
        get
        {
            var prefixLength = prefix.Length;
            return elements.Read(Start, End).Select(element => element with { Key = element.Key[prefixLength..] });
        }
    }

    /// <summary>The index of the section's first element in the whole tree.</summary>
    private long Start => elements.RankOf(prefix);

    /// <summary>The index after the section's last element.</summary>
    private long End => elements.RankOf([.. prefix.AsSpan(..^1), (byte)(prefix[^1] + 1)]);

    /// <summary>The subsection whose keys continue with the given number.</summary>
    public Section this[long number]
    {
        get
        {
            Span<byte> varint = stackalloc byte[Encoded.MaxVarintBytes];
            var length = Encoded.WriteVarint(varint, 0, (ulong)number);
            return new(call, elements, [.. prefix, .. varint[..length]]);
        }
    }

    public byte[] KeyOf(StreamId id) => id.After(prefix);

    public bool TryGet(StreamId id, out ReadOnlyMemory<byte> value) => elements.TryGet(KeyOf(id), out value);

    public bool TryGet(ReadOnlyMemory<byte> name, out ReadOnlyMemory<byte> value) => elements.TryGet(KeyOf(name), out value);

    public void Set(StreamId id, ReadOnlySpan<byte> value) => elements.Set(KeyOf(id), value);

    public void Set(ReadOnlyMemory<byte> name, ReadOnlySpan<byte> value) => elements.Set(KeyOf(name), value);

    public bool Remove(StreamId id) => elements.Remove(KeyOf(id));

    public void Remove(ReadOnlyMemory<byte> name) => elements.Remove(KeyOf(name));

    public void Clear() => elements.RemoveRange(Start, End);

    /// <summary>Prefetches the pages of the ids that the command will look up, so that they are read from the disk in one batch.</summary>
    public void Expect(List<StreamId> ids)
    {
        if (ids.Count > 1 && !call.Records.IsInMemory)
        {
            elements.Expect(ids.ConvertAll(KeyOf));
        }
    }

    /// <summary>A limited number of elements between two ids, both inclusive.</summary>
    public IEnumerable<(StreamId Id, ReadOnlyMemory<byte> Value)> Between(
        StreamId first, StreamId last, long maxCount, bool backwards = false)
    {
        var from = elements.RankOf(KeyOf(first));
        var to = last == StreamId.Max ? End : elements.RankOf(KeyOf(last.Next));
        var count = Math.Clamp(to - from, 0, maxCount);
        var found = backwards ? elements.Read(to - count, to, backwards) : elements.Read(from, from + count);
        return found.Select(static element => (StreamId.AtEndOf(element.Key), element.Value));
    }

    private byte[] KeyOf(ReadOnlyMemory<byte> name)
    {
        call.Spend(name.Length / NameBytesPerStep);
        return [.. prefix, .. name.Span];
    }
}
