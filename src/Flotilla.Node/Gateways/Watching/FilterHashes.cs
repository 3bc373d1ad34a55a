using Flotilla.Shards.State.Watching;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// A set of watched keys and prefixes, each of which takes only a hash of eight bytes. A collision makes a key seem watched, which costs
/// only some memory in <see cref="RescuedValues"/>. Not thread-safe.
/// </summary>
/// <remarks>
/// Hashes are sent between nodes. The lower half is the CRC32C of the key or prefix. The upper half is the length of a prefix, or
/// <see cref="WholeKey"/>.
/// </remarks>
internal sealed class FilterHashes
{
    private const uint WholeKey = uint.MaxValue;

    private readonly HashSet<ulong> _hashes = [];
    private readonly SortedSet<uint> _prefixLengths = [];

    public bool IsEmpty => _hashes.Count == 0;

    /// <summary>The hash of a watched key or prefix.</summary>
    public static ulong Of(EventFilter filter) =>
        Combine(filter.IsKey ? WholeKey : (uint)filter.Bytes.Length, Crc32C.Compute(0, filter.Bytes.Span));

    public void Add(ulong hash)
    {
        var length = (uint)(hash >> 32);
        if (_hashes.Add(hash) && length != WholeKey)
        {
            _prefixLengths.Add(length);
        }
    }

    /// <summary>The hash of the key itself if it is in the set, or else that of its longest prefix. Null if nobody watches it.</summary>
    public ulong? FindNarrowest(ReadOnlySpan<byte> key)
    {
        ulong? found = null;
        var crc = 0u;
        var hashedBytes = 0;
        foreach (var length in _prefixLengths)
        {
            if (length > key.Length)
            {
                break;
            }

            crc = Crc32C.Compute(crc, key[hashedBytes..(int)length]);
            hashedBytes = (int)length;
            found = IfContained(Combine(length, crc)) ?? found;
        }

        return IfContained(Combine(WholeKey, Crc32C.Compute(crc, key[hashedBytes..]))) ?? found;
    }

    private static ulong Combine(uint length, uint crc) => ((ulong)length << 32) | crc;

    private ulong? IfContained(ulong hash) => _hashes.Contains(hash) ? hash : null;
}
