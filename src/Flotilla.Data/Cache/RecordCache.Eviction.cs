using System.Numerics;

namespace Flotilla.Data.Cache;

/// <content>
/// Eviction by the clock algorithm (Corbató, 1968). A hand goes round the keys, and spares a record once if it was fetched by its key. So
/// a scan does not displace the records in use. The marks are found by a hash, so that a read changes no page. Keys that share a mark
/// only cost a read.
/// </content>
public sealed partial class RecordCache
{
    private const int RecordsPerSweep = 64;
    private const int MarksPerRecord = 4;
    private const int SweepsPerCall = 128;

    private bool[] _used = new bool[64];
    private byte[] _hand = [];

    /// <summary>The limit of <see cref="CachedBytes"/>. Only what waiting callers need may exceed it.</summary>
    public long MaxBytes { get; set; } = long.MaxValue;

    /// <summary>The approximate memory of the tree and the known ranges.</summary>
    public long CachedBytes => RecordMemory.Of(_tree.Bytes, _tree.Count) + _known.Bytes;

    /// <summary>The same if it had all records.</summary>
    public long WholeBytes => RecordMemory.Of(Bytes, Count);

    /// <summary>Some records stay for callers that wait.</summary>
    public bool KeepsAny => _pinned.Bytes > 0;

    /// <summary>These may be evicted too. Their callers will request them again.</summary>
    public void KeepNone() => _pinned.Clear();

    /// <summary>Evicts records until the cache is within its limit. Memory that it has handed out becomes invalid.</summary>
    /// <returns>False if it has stopped early, so that its thread is not held up.</returns>
    public bool Evict()
    {
        // The rest of this round, one that takes all marks, and one that takes their records.
        for (int rounds = 3, sweeps = 0; rounds > 0 && CachedBytes > MaxBytes;)
        {
            if (sweeps == SweepsPerCall)
            {
                return _pinned.Bytes > 0; // Then an answer from the disk brings the next call.
            }

            var pinned = _pinned.Around(_hand);
            sweeps += pinned is null ? 1 : 0;
            var next = pinned is { } range ? range.To : Sweep(new KeyRange(_hand, _pinned.AtOrAfter(_hand)?.From));
            rounds -= next is null ? 1 : 0;
            _hand = next ?? [];
        }

        return true;
    }

    // Passes the first records of a range, and returns where it has stopped.
    private byte[]? Sweep(KeyRange range)
    {
        if (_used.Length < MarksPerRecord * _tree.Count)
        {
            _used = new bool[Math.Min(2 * MarksPerRecord * _tree.Count, Array.MaxLength)];
        }

        var passed = new KeysOf(RecordsPerSweep);
        range = range.Visit(_tree, ref passed) ? range : range with { To = [.. passed.Keys[^1], 0] };
        _known.Remove(range);
        IsWhole = false;
        foreach (var key in passed.Keys)
        {
            ref var isUsed = ref Used(key);
            if (!isUsed)
            {
                _tree.Remove(key);
            }

            isUsed = false;
        }

        return range.To;
    }

    private ref bool Used(ReadOnlySpan<byte> key)
    {
        var hash = uint.MaxValue;
        foreach (var next in key)
        {
            hash = BitOperations.Crc32C(hash, next);
        }

        return ref _used[hash % (uint)_used.Length];
    }
}
