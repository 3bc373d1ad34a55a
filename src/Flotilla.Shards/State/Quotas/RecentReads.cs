using System.Numerics;
using System.Runtime.InteropServices;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Quotas;

/// <summary>
/// When the records of caches were last read, in memory only. So reads write nothing. A follower gathers hashes of the keys for its leader,
/// and the leader keeps a log index for each hash. Not part of the state.
/// </summary>
/// <remarks>
/// The leader has no keys: a read stamps two cells, and the older of them counts, as in a count-min sketch. So a record may seem newer
/// than it is, but never older.
/// </remarks>
internal sealed class RecentReads(QuotaCounts quotas)
{
    private const int LeastCells = 1 << 10;
    private const int MostCells = 1 << 24;
    private const int CellsPerRecord = 4;

    /// <summary>A follower gathers so many hashes at most, until they are taken.</summary>
    private const int MaxGathered = 16 << 10;

    private readonly HashSet<uint> _gathered = [];
    private uint[] _cells = []; // The low bits of log indexes; empty at a follower.
    private ulong _now;

    /// <summary>Whether this replica keeps the times, as the leader.</summary>
    public bool IsKept => _cells.Length > 0;

    /// <summary>Keeps the times from now on. Call it in each flush of the leader.</summary>
    /// <param name="now">The index that reads get.</param>
    /// <param name="records">The number of records in caches.</param>
    /// <param name="maxBytes">The memory that it may take.</param>
    public void Keep(LogIndex now, long records, long maxBytes)
    {
        _now = now.Value;
        var wanted = (int)BitOperations.RoundUpToPowerOf2(
            (ulong)Math.Clamp(Math.Min(records * CellsPerRecord, maxBytes / sizeof(uint) / 2), LeastCells, MostCells));
        if (wanted > _cells.Length)
        {
            // Each cell passes its time on to all that get its hashes.
            var cells = new uint[wanted];
            for (var at = 0; IsKept && at < wanted; at += _cells.Length)
            {
                _cells.CopyTo(cells, at);
            }

            _cells = cells;
        }
    }

    /// <summary>This replica no longer leads.</summary>
    public void ForgetTimes() => _cells = [];

    /// <summary>A client has read a record.</summary>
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

    /// <summary>Clients have read these records at a follower.</summary>
    public void NoteGathered(ReadOnlySpan<byte> hashes)
    {
        foreach (var hash in MemoryMarshal.Cast<byte, uint>(IsKept ? hashes : []))
        {
            Stamp(hash);
        }
    }

    /// <summary>The log index at which a record was last read; 0 if that is not known.</summary>
    public ulong LastReadOf(ReadOnlySpan<byte> key)
    {
        var hash = HashOf(key);
        return Math.Min(IndexIn(FirstCell(hash)), IndexIn(SecondCell(hash)));
    }

    private static uint HashOf(ReadOnlySpan<byte> key) => (uint)StableHash.Mix(Crc32C.Compute(0, key));

    private ulong IndexIn(uint cell) => cell == 0 ? 0 : _now - ((uint)_now - cell);

    private ref uint FirstCell(uint hash) => ref _cells[hash & (_cells.Length - 1)];

    private ref uint SecondCell(uint hash) => ref FirstCell((uint)StableHash.Mix(hash));

    private void Stamp(uint hash) => FirstCell(hash) = SecondCell(hash) = (uint)_now;
}
