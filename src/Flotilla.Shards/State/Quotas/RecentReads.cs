using System.Numerics;
using System.Runtime.InteropServices;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Quotas;

/// <summary>
/// Tracks when records were last read, so that a full quota can evict the least recently used ones. The time of a read is a log index. The
/// times are kept only in the leader's memory, so reads cause no writes. A follower collects hashes of the keys that it has served, and
/// passes them to the leader. Not part of the replicated state.
/// </summary>
/// <remarks>
/// The leader stores no keys, but an array of <em>cells</em>, as in a count-min sketch. A read writes its time into the two cells that its
/// key hashes to, and a lookup takes the older of these two times. Keys share cells, so a record may appear more recently read
/// than it was, but never less recently.
/// </remarks>
internal sealed class RecentReads(QuotaCounts quotas)
{
    private const int MinCells = 1 << 10;
    private const int MaxCells = 1 << 24;
    private const int CellsPerRecord = 4;

    /// <summary>The maximum number of hashes that a follower collects before they are taken.</summary>
    private const int MaxGathered = 16 << 10;

    private readonly HashSet<uint> _gathered = [];
    private uint[] _cells = []; // The low bits of log indexes; empty at a follower.
    private ulong _now;

    /// <summary>Whether this replica keeps the times, as the leader.</summary>
    public bool IsKept => _cells.Length > 0;

    /// <summary>Starts or continues to keep the read times. Call it in each flush of the leader.</summary>
    /// <param name="now">The log index with which reads are stamped.</param>
    /// <param name="records">The number of records under evicting quotas.</param>
    /// <param name="maxBytes">The memory limit for the read times.</param>
    public void Keep(LogIndex now, long records, long maxBytes)
    {
        _now = now.Value;

        // Rounding up to a power of two can double the size, so only half of the memory is planned.
        var affordableCells = maxBytes / sizeof(uint) / 2;
        var plannedCells = Math.Clamp(Math.Min(records * CellsPerRecord, affordableCells), MinCells, MaxCells);
        var cellCount = (int)BitOperations.RoundUpToPowerOf2((ulong)plannedCells);
        if (cellCount > _cells.Length)
        {
            Grow(cellCount);
        }
    }

    /// <summary>Drops the read times, when this replica is no longer the leader.</summary>
    public void ForgetTimes() => _cells = [];

    /// <summary>Records that a client has read this key.</summary>
    public void Note(ReadOnlySpan<byte> key)
    {
        if (quotas.Table.Find(key) is not { Evicts: true })
        {
            return;
        }

        if (IsKept)
        {
            Stamp(HashOf(key));
        }
        else if (_gathered.Count < MaxGathered)
        {
            _gathered.Add(HashOf(key));
        }
    }

    /// <summary>The reads since the last call, for the leader's <see cref="NoteGathered"/>.</summary>
    public byte[] TakeGathered()
    {
        var hashes = MemoryMarshal.AsBytes<uint>([.. _gathered]).ToArray();
        _gathered.Clear();
        return hashes;
    }

    /// <summary>Records the reads that a follower has collected, given as hashes of the keys.</summary>
    public void NoteGathered(ReadOnlySpan<byte> hashes)
    {
        if (!IsKept)
        {
            return;
        }

        foreach (var hash in MemoryMarshal.Cast<byte, uint>(hashes))
        {
            Stamp(hash);
        }
    }

    /// <summary>The log index at which a record was last read; 0 if that is not known.</summary>
    public ulong LastReadOf(ReadOnlySpan<byte> key)
    {
        var hash = HashOf(key);
        return Math.Min(LogIndexIn(FirstCell(hash)), LogIndexIn(SecondCell(hash)));
    }

    // A hash selects its cell by its low bits. So the old cells are repeated over the new array, and each hash still finds its time.
    private void Grow(int cellCount)
    {
        var cells = new uint[cellCount];
        if (IsKept)
        {
            for (var at = 0; at < cellCount; at += _cells.Length)
            {
                _cells.CopyTo(cells, at);
            }
        }

        _cells = cells;
    }

    private static uint HashOf(ReadOnlySpan<byte> key) => (uint)StableHash.Mix(Crc32C.Compute(0, key));

    // Restores a full log index from its low 32 bits, by subtracting its age from the current index. 0 means never read.
    private ulong LogIndexIn(uint cell) => cell == 0 ? 0 : _now - ((uint)_now - cell);

    private ref uint FirstCell(uint hash) => ref _cells[hash & (_cells.Length - 1)];

    private ref uint SecondCell(uint hash) => ref FirstCell((uint)StableHash.Mix(hash));

    private void Stamp(uint hash)
    {
        FirstCell(hash) = (uint)_now;
        SecondCell(hash) = (uint)_now;
    }
}
