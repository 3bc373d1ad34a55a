using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;

namespace Flotilla.Simulation.Nodes;

/// <summary>
/// A replica and its node's state for it: waiting inputs, messages that wait for the disk, and the data that the disk should have.
/// </summary>
public sealed class HostedReplica(SimulatedNode node, ShardGenesis genesis)
{
    private readonly Queue<(Effect.Persist Persist, long SinceUs)> _underWay = new();

    /// <summary>The node.</summary>
    public SimulatedNode Node => node;

    /// <summary>The shard.</summary>
    public ShardGenesis Genesis => genesis;

    /// <summary>The replica; a new one after each start of the node.</summary>
    public Replica Replica { get; private set; } = null!;

    /// <summary>All its records, wherever they are.</summary>
    public IRecordView Records =>
        Replica.Cache!.Records.IsWhole ? Replica.Records : node.Records.All(Replica.Cache.TakeCheckpoint());

    /// <summary>The format level of a snapshot that is on disk and not installed yet; 0 if there is none.</summary>
    public int ReceivedLevel { get; set; }

    /// <summary>Inputs for the next step.</summary>
    public List<Action<Replica, ClockReading>> Inbox { get; private set; } = [];

    /// <summary>Messages that wait for the disk, in order.</summary>
    public List<Effect.Send> WaitingSends { get; } = [];

    /// <summary>The replica's registers.</summary>
    public HostedRegisters Registers { get; } = new();

    /// <summary>Open requests, and the receivers of their answers.</summary>
    public SortedDictionary<ulong, Action<CommandResult>> Requests { get; } = [];

    /// <summary>Open scans, and the receivers of their answers.</summary>
    public SortedDictionary<ulong, Action<ScanPage>> Scans { get; } = [];

    /// <summary>The log as the replica knows it.</summary>
    public LogMirror Log { get; private set; } = new();

    /// <summary>The part of the log that the disk has acknowledged.</summary>
    public LogMirror DurableLog { get; private set; } = new();

    /// <summary>Term and vote that the disk has acknowledged.</summary>
    public HardState DurableState { get; private set; }

    /// <summary>The last acknowledged persist.</summary>
    public PersistSequence DurableSequence { get; private set; }

    /// <summary>The last entry that was on disk at the start.</summary>
    public LogIndex FoundAtStart { get; private set; }

    /// <summary>
    /// Since when the oldest unacknowledged write waits for the disk, in virtual time; <c>long.MaxValue</c> if none waits.
    /// </summary>
    public long OwedSinceUs => _underWay.Count == 0 ? long.MaxValue : _underWay.Peek().SinceUs;

    /// <summary>How many snapshots from leaders were installed, over all starts.</summary>
    public int Installed { get; set; }

    /// <summary>When the next wake-up is scheduled, in virtual time.</summary>
    public long WakeAtUs { get; set; } = long.MaxValue;

    /// <summary>How many steps in a row did nothing and requested another one at once.</summary>
    public int IdleSteps { get; set; }

    /// <summary>Whether the replica was started with <see cref="RaftOptions.ReadsByLease"/>.</summary>
    public bool ReadsByLease { get; set; }

    /// <summary>Node and shard, for messages to people.</summary>
    public string Name => $"{node.Id}/s{genesis.Shard}";

    /// <summary>A new process has started.</summary>
    public void Started(Replica replica, HardState hardState, LogMirror log)
    {
        Replica = replica;
        ReceivedLevel = 0;
        Inbox = [];
        WaitingSends.Clear();
        Requests.Clear();
        Scans.Clear();
        _underWay.Clear();
        Log = log;
        DurableLog = log.Copy();
        FoundAtStart = log.Last;
        DurableState = hardState;
        DurableSequence = default;
        WakeAtUs = long.MaxValue;
        IdleSteps = 0;
    }

    /// <summary>What other nodes had promised to the previous process.</summary>
    public IReadOnlyList<KnownPromise> Promises { get; set; } = [];

    /// <summary>The replica was removed, because its shard is retired.</summary>
    public bool IsGone { get; private set; }

    /// <summary>Removes the replica.</summary>
    public void End()
    {
        IsGone = true;
        Inbox = [];
        WaitingSends.Clear();
        Requests.Clear();
        Scans.Clear();
    }

    /// <summary>The replica begins to write this to disk.</summary>
    public void Emitted(Effect.Persist persist, long nowUs)
    {
        Write(Log, persist);
        _underWay.Enqueue((persist, persist.MustSync ? nowUs : long.MaxValue));
    }

    /// <summary>The disk has acknowledged everything up to a persist.</summary>
    public void Acknowledged(PersistSequence sequence)
    {
        while (_underWay.TryPeek(out var first) && first.Persist.Sequence.Value <= sequence.Value)
        {
            var persist = _underWay.Dequeue().Persist;
            Write(DurableLog, persist);
            DurableState = persist.HardState ?? DurableState;
        }

        DurableSequence = sequence;
    }

    private void Write(LogMirror log, Effect.Persist persist)
    {
        if (persist.ResetTo is { } reset)
        {
            log.ResetTo(node.CommittedUpTo(genesis.Shard, reset));
        }

        log.Write(persist.Entries);
    }

    /// <summary>Takes all waiting inputs.</summary>
    public List<Action<Replica, ClockReading>> TakeInbox()
    {
        var inbox = Inbox;
        Inbox = [];
        return inbox;
    }
}
