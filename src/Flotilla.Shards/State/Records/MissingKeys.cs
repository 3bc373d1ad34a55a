using System.Runtime.InteropServices;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// Determines whether a key has stayed missing since the <see cref="WatchMoment"/> of a Redis transaction. For the most recently removed
/// records, this class remembers a hash of the key, and the log entry that wrote the record.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>It is not part of the state. Only the leader consults it, and logs the answer (<see cref="BatchForm.Aborted"/>).</item>
/// <item>The leader consults it once all earlier writes to the slot are applied, while later writes wait (<c>HeavyWrites</c>).</item>
/// <item>A key counts as written if its history is unknown: for a moment before this object was created, before the slot arrived, or
/// before the write of a record whose removal is forgotten.</item>
/// </list>
/// </remarks>
/// <param name="start">The last entry that this object has not seen.</param>
internal sealed class MissingKeys(LogIndex start)
{
    /// <summary>The number of removals that are remembered.</summary>
    public const int Remembered = 32_768;

    // Two ring buffers with an item for each removal. Once they are full, _oldest is the next position to overwrite.
    private readonly List<uint> _hashes = [];
    private readonly List<ulong> _writtenAt = [];
    private int _oldest;
    private ulong _lastForgottenWrite = start.Value;
    private ulong _lastRememberedWrite;

    /// <summary>
    /// The present moment of a slot: a version with the slot's current epochs that is above the versions of all applied entries.
    /// </summary>
    public static Version MomentOf(StateMachine machine, Slot slot) =>
        machine.StretchOf(slot) with { Counter = machine.LastApplied.Value, Sub = ulong.MaxValue };

    /// <summary>Records that an entry removes the record with this key and version.</summary>
    public void Note(ReadOnlySpan<byte> key, Version version, LogIndex entry)
    {
        // A record that has arrived with its slot has a counter from another log, which may be ahead of this log.
        var writtenAt = Math.Min(version.Counter, entry.Value);
        _lastRememberedWrite = Math.Max(_lastRememberedWrite, writtenAt);
        if (_hashes.Count < Remembered)
        {
            _hashes.Add(HashOf(key));
            _writtenAt.Add(writtenAt);
            return;
        }

        _lastForgottenWrite = Math.Max(_lastForgottenWrite, _writtenAt[_oldest]);
        _hashes[_oldest] = HashOf(key);
        _writtenAt[_oldest] = writtenAt;
        _oldest = (_oldest + 1) % Remembered;
    }

    /// <summary>Whether a key may have been written after a moment. Its record must be fetched.</summary>
    public bool MayBeWritten(StateMachine machine, ReadOnlyMemory<byte> key, Version moment)
    {
        // The key's history is unknown if its slot has moved or changed its mode since, or if removals since then may be forgotten.
        var epochsHaveChanged = moment with { Counter = 0, Sub = 0 } != machine.StretchOf(Slot.Of(key.Span));
        if (epochsHaveChanged || moment.Counter < _lastForgottenWrite)
        {
            return true;
        }

        return WasWrittenAndRemoved(key.Span, moment.Counter)
            || (machine.Records.TryGet(key.Span, out var record) && record.Version.CompareTo(moment) > 0);
    }

    private static uint HashOf(ReadOnlySpan<byte> key) => Crc32C.Compute(0, key);

    private bool WasWrittenAndRemoved(ReadOnlySpan<byte> key, ulong after)
    {
        if (_lastRememberedWrite <= after)
        {
            return false;
        }

        var hash = HashOf(key);
        var hashes = CollectionsMarshal.AsSpan(_hashes);
        for (var at = hashes.LastIndexOf(hash); at >= 0; at = hashes[..at].LastIndexOf(hash))
        {
            if (_writtenAt[at] > after)
            {
                return true;
            }
        }

        return false;
    }
}
