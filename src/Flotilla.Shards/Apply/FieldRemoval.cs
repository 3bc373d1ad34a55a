using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Hashes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Frees the space of expired hash fields when the <see cref="FieldTimer"/> of their hash expires. It runs an internal Redis command, so
/// the hash gets a new version, and watchers and subscribers learn of the change. Commands already treat these fields as missing, so the
/// removal may wait. All constants are part of the format.
/// </summary>
internal sealed class FieldRemoval(StateMachine machine, EntryContext entry)
{
    /// <summary>This many steps of the command count as one expired record.</summary>
    private const int StepsPerRemoval = 64;

    // How long a timer is postponed: while a transaction has locked its hash, while the command fails, and in a slot that has moved away.
    private const int LockedDelayMs = 50;
    private const int FailedDelayMs = 1000;
    private const int MovedDelayMs = 60_000;

    private readonly ChangeSet _changes = new(machine.Store);

    /// <summary>The cost of the last <see cref="Run"/>, as an equivalent number of expired records.</summary>
    public int Removed { get; private set; }

    private ChecksummedStore Store => machine.Store;

    // A hash that has lost its last TTL becomes one value again if it is small enough for the limits of every node.
    private Workspace Records => field ??= new Workspace(Store, _changes)
    {
        Prefix = default,
        Slot = default,
        NowMs = 0,
        MaxValueBytes = Page.FullBytes,
        Version = Version.None,
        Limits = EntryLimits.Unnamed,
    };

    /// <summary>Removes some fields as the result is enumerated. If further fields have expired, the timer stays due.</summary>
    /// <param name="timerKey">The key of the timer. The caller has taken it out of the expiry index.</param>
    public IEnumerable<Pause> Run(byte[] timerKey)
    {
        Removed = 0;
        while (!Store.Fetch(timerKey))
        {
            yield return Pause.ForRecords;
        }

        // The timer returns to the index, because each write of a record updates the record's entry there.
        _ = Store.TryGet(timerKey, out var stored);
        var timer = FieldTimer.Read(stored with { Value = stored.KeepValue() });
        var timerVersion = stored.Version;
        machine.Expiry.Change(timerKey, 0, timer.DueMs);
        while (!Store.Fetch([timerKey, timer.HashKey]))
        {
            yield return Pause.ForRecords;
        }

        // A slot that has moved away keeps its timers until it is purged, because a recovery may still bring the slot back.
        if (machine.SlotRefusal(Slot.Of(timerKey), stale: false) is not null)
        {
            Postpone(MovedDelayMs);
        }
        else if (machine.Transactions.HolderOf(timer.HashKey) is not null)
        {
            Postpone(LockedDelayMs);
        }
        else if (!BelongsToHash(timerKey, timer.HashKey))
        {
            machine.Writer.WriteHidden(timerKey, null, isNew: false);
        }
        else
        {
            foreach (var pause in RunCommand(timer.HashKey))
            {
                yield return pause;
            }

            // The command has read the timer, so the timer is in memory.
            if (!TryCommit())
            {
                Postpone(FailedDelayMs);
            }
        }

        void Postpone(int delayMs)
        {
            var later = timer with { DueMs = machine.LogTimeMs + delayMs };
            machine.Writer.WriteHidden(timerKey, new Record(timerKey, later.Encode(), timerVersion, later.DueMs), isNew: false);
        }
    }

    // The timer of a deleted or overwritten hash may expire before the garbage collection has removed it.
    private bool BelongsToHash(byte[] timerKey, ReadOnlyMemory<byte> hashKey) =>
        machine.Writer.TryFind(hashKey, machine.LogTimeMs, out var record)
        && Root.Read(record.Value) is { ExpiringFields: > 0 } root
        && FieldTimer.KeyOf(root.Id.Span).SequenceEqual(timerKey);

    private IEnumerable<Pause> RunCommand(ReadOnlyMemory<byte> hashKey)
    {
        Records.Slot = Slot.Of(hashKey.Span);
        Records.NowMs = machine.LogTimeMs;
        Records.Version = entry.VersionIn(Records.Slot);
        Records.Level = machine.Level;
        Records.KeyEvents = machine.KeyEvents;
        ReadOnlyMemory<byte>[] arguments = [default, hashKey];
        while (Records.Run(DataCommands.RemoveExpiredFields, arguments, DataRun.MuchBytes) == RunOutcome.NotFetched)
        {
            while (!Store.Fetch(Records.Lacking))
            {
                yield return Pause.ForRecords;
            }
        }
    }

    // Returns false if the command has failed, and so has changed nothing.
    private bool TryCommit()
    {
        var hasSucceeded = Records.Exceeded is null;
        Store.NoteEdits(Records.TakeEditsHash());
        var origin = new WriteOrigin(machine.LogTimeMs, IsRedis: true) { IsExpiry = true };
        foreach (ref readonly var change in _changes.TakeToCommit())
        {
            machine.Writer.Write(in change, Records.Version, origin);
        }

        machine.KeyEvents?.Committed.AddRange(_changes.Events);
        machine.Guards.NoteFieldRemoval(Records.Slot);
        _ = entry.TakeVersionAfter(Records.Version);
        entry.WorkDone += Records.LastWork;
        Removed = (int)(Records.Steps / StepsPerRemoval);
        _changes.Clear();
        Records.Reset();
        return hasSucceeded;
    }
}
