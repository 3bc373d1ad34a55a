using Flotilla.Primitives;

namespace Flotilla.Testing;

/// <summary>
/// The content of one file of a <see cref="SimulatedDisk"/>: the durable content, and the unsynced writes since. Like an inode,
/// it exists even without a name.
/// </summary>
internal sealed class SimulatedFile
{
    internal const int SectorBytes = 512;

    private readonly List<(long Offset, byte[] Bytes)> _unsynced = [];
    private byte[] _seen = [];
    private byte[] _durable = [];
    private int _length;
    private int _durableLength;

    internal SimulatedFile()
    {
    }

    internal SimulatedFile(ReadOnlySpan<byte> content) => Replace(content);

    /// <summary>The length, including unsynced writes.</summary>
    public int Length => _length;

    /// <summary>The content, including unsynced writes.</summary>
    public ReadOnlySpan<byte> Content => _seen.AsSpan(0, _length);

    /// <summary>Replaces the content durably.</summary>
    public void Replace(ReadOnlySpan<byte> content)
    {
        _seen = content.ToArray();
        _durable = content.ToArray();
        _length = _durableLength = content.Length;
        _unsynced.Clear();
    }

    public int Read(long offset, Span<byte> into)
    {
        var count = (int)Math.Clamp(_length - offset, 0, into.Length);
        if (count > 0)
        {
            _seen.AsSpan((int)offset, count).CopyTo(into);
        }

        return count;
    }

    public void Write(long offset, ReadOnlySpan<byte> bytes)
    {
        _unsynced.Add((offset, bytes.ToArray()));
        Put(ref _seen, offset, bytes);
        _length = Math.Max(_length, (int)offset + bytes.Length);
    }

    public void Sync()
    {
        foreach (var (offset, bytes) in _unsynced)
        {
            Put(ref _durable, offset, bytes);
        }

        _durableLength = _length;
        _unsynced.Clear();
    }

    /// <summary>
    /// A sync has failed. The bytes can still be read, but no later sync makes them durable, because the kernel marks the pages
    /// as clean (USENIX ATC '20).
    /// </summary>
    public void FailSync() => _unsynced.Clear();

    /// <summary>
    /// Loses power. Each sector then has its durable content or that of any unsynced write, independently of the others. A file
    /// that grew has any length in between, with zeros where no data arrived.
    /// </summary>
    public void Crash(ref SplitMix64 random)
    {
        var length = _durableLength;
        if (_length > _durableLength)
        {
            length = random.Below(3) switch
            {
                0 => _durableLength,
                1 => _length,
                _ => _durableLength + (int)random.Below(_length - _durableLength + 1),
            };
        }

        // So "all is lost" and "all but a few sectors arrived" are as likely as a thorough mix.
        var keep = random.Below(4) switch { 0 => 0.0, 1 => 1.0, 2 => 0.9, _ => 0.5 };
        var sectors = new SortedDictionary<long, List<int>>();
        for (var i = 0; i < _unsynced.Count; i++)
        {
            var (offset, bytes) = _unsynced[i];
            for (var sector = offset / SectorBytes; sector * SectorBytes < offset + bytes.Length; sector++)
            {
                if (!sectors.TryGetValue(sector, out var writes))
                {
                    sectors.Add(sector, writes = []);
                }

                writes.Add(i);
            }
        }

        foreach (var (sector, writes) in sectors)
        {
            var kept = random.Chance(keep) ? writes.Count : (int)random.Below(writes.Count + 1);
            for (var i = 0; i < kept && keep > 0; i++)
            {
                var (offset, bytes) = _unsynced[writes[i]];
                var from = Math.Max(offset, sector * SectorBytes);
                var to = Math.Min(offset + bytes.Length, (sector + 1) * SectorBytes);
                Put(ref _durable, from, bytes.AsSpan((int)(from - offset), (int)(to - from)));
            }
        }

        Put(ref _durable, length, []);
        _durable.AsSpan(Math.Min(length, _durable.Length)).Clear();
        _durableLength = length;
        _unsynced.Clear();
        _seen = _durable.AsSpan(0, length).ToArray();
        _length = length;
    }

    private static void Put(ref byte[] content, long offset, ReadOnlySpan<byte> bytes)
    {
        var end = (int)offset + bytes.Length;
        if (end > content.Length)
        {
            Array.Resize(ref content, Math.Max(end, content.Length * 2));
        }

        bytes.CopyTo(content.AsSpan((int)offset));
    }
}
