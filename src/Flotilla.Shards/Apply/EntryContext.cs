using Flotilla.Raft;
using Flotilla.Redis.Collections;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>
/// The state that all commands of a log entry share while the entry is applied: the memory budget, the counter of work, the uncommitted
/// changes, and the numbering that gives each write its own version.
/// </summary>
internal sealed class EntryContext(StateMachine machine)
{
    private long _pauseAtWork;

    // A sub-batch (a Redis pipeline) is one command of the entry, but each Redis command in it gets a version of its own. This counts those
    // extra versions, so that the later commands of the entry skip them.
    private uint _furtherVersions;

    public StateMachine Machine => machine;

    public EntryBudget Budget { get; } = new(machine.Store);

    /// <summary>The undecided changes of the batch that runs. Empty between two commands of the entry.</summary>
    public ChangeSet Changes { get; } = new(machine.Store);

    /// <summary>The pub/sub messages that the present command has committed. They are slices of the entry.</summary>
    public List<(ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Payload)> MessagesOfCommand { get; } = [];

    /// <summary>The pub/sub messages of the commands that have ended, each with the version in its command's result.</summary>
    public List<(ReadOnlyMemory<byte> Channel, ReadOnlyMemory<byte> Payload, Version ResultVersion)> Messages { get; } = [];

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

    /// <summary>The last component of the present version, which orders the writes within one entry.</summary>
    private ulong Sub => machine.Renewal.SubOf((uint)Position + _furtherVersions);

    public void BeginEntry(long workOfPayload)
    {
        Messages.Clear();
        Position = 0;
        WorkDone = workOfPayload;
        _furtherVersions = 0;
    }

    /// <summary>Sets after how much more work the entry must pause; null for never.</summary>
    public void PauseAfter(int? work) => _pauseAtWork = work is null ? long.MaxValue : WorkDone + work.Value;

    public void EndCommand(Version resultVersion)
    {
        foreach (var (channel, payload) in MessagesOfCommand)
        {
            Messages.Add((channel, payload, resultVersion));
        }

        MessagesOfCommand.Clear();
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
