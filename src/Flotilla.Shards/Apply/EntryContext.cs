using Flotilla.Raft;
using Flotilla.Redis.Collections;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>What all commands of the entry being applied share: its budget, its versions, its work counter, and a change set.</summary>
internal sealed class EntryContext(StateMachine machine)
{
    private long _pauseAtWork;

    // Each command of a sub-batch has its own version. This counts the versions beyond the first of each sub-batch.
    private uint _furtherVersions;

    public StateMachine Machine => machine;

    public EntryBudget Budget { get; } = new(machine.Store);

    /// <summary>The undecided changes of the batch that runs. Empty between two commands of the entry.</summary>
    public ChangeSet Changes { get; } = new(machine.Store);

    /// <summary>Holds changed pages of collections until the store has copied them.</summary>
    public PageMemory PageMemory { get; } = new();

    /// <summary>The entry's place in the log.</summary>
    public LogIndex Index => machine.LastApplied.Next;

    /// <summary>The present command's place in the entry, from 0.</summary>
    public int Position { get; private set; }

    /// <summary>The <see cref="Work"/> for the entry so far.</summary>
    public long WorkDone { get; set; }

    /// <summary>Whether the entry has used up its share of the loop's time.</summary>
    public bool MustPause => WorkDone >= _pauseAtWork;

    private ulong Sub => machine.Renewal.SubOf((uint)Position + _furtherVersions);

    public void BeginEntry(long workOfPayload)
    {
        Position = 0;
        WorkDone = workOfPayload;
        _furtherVersions = 0;
    }

    /// <summary>Sets after how much more work the entry must pause; null for never.</summary>
    public void PauseAfter(int? work) => _pauseAtWork = work is null ? long.MaxValue : WorkDone + work.Value;

    public void EndCommand()
    {
        Position++;
        Budget.EndCommand();
    }

    /// <summary>The version for what the present command writes in a slot.</summary>
    public Version VersionIn(Slot slot) => new(machine.Ownership.EpochOf(slot), machine.Epochs.State.ModeEpoch, Index.Value, Sub);

    /// <summary>Takes the version for the next command of a sub-batch.</summary>
    public Version TakeVersionAfter(Version previous)
    {
        _furtherVersions++;
        return previous with { Sub = Sub };
    }
}
