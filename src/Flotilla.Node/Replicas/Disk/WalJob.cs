using Flotilla.Machines.Sockets;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Storage.Segments;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// One batch of work that an event loop gives to the writer of the write-ahead log: the writes, and the messages to send once they are
/// durable. Pooled.
/// <para>Besides Raft's writes, the log stores those of the modes quorum and async, called register records. A checkpoint is a file with
/// all registers of a replica, which makes its earlier register records unnecessary.</para>
/// </summary>
internal sealed class WalJob
{
    private static readonly ObjectPool<WalJob> Pool = new(static () => new WalJob(), 64);

    /// <summary>Writes of Raft, in order; for each replica by rising sequence.</summary>
    public List<(HostedReplica Hosted, Effect.Persist Persist)> Persists { get; } = [];

    /// <summary>Writes of registers, in order, after Raft's writes of the same flush. The node's log has one order for both.</summary>
    public List<(HostedReplica Hosted, RegisterEffect.Persist Persist)> RegisterPersists { get; } = [];

    /// <summary>Checkpoints of registers. Each is written to its own file once all earlier writes are durable.</summary>
    public List<(HostedReplica Hosted, RegisterCheckpoint Checkpoint)> Checkpoints { get; } = [];

    /// <summary>Finished checkpoints, with the last register record that a durable one includes, or 0 for a failed one.</summary>
    public List<(HostedReplica Hosted, ulong Through)> CheckpointsEnded { get; } = [];

    /// <summary>Old entries that are appended again, after the writes.</summary>
    public List<KeptEntries> Rewrites { get; } = [];

    /// <summary>Groups that could not yet free the entries that they were asked to free.</summary>
    public List<GroupId> Refusals { get; } = [];

    /// <summary>Entries that are no longer needed because a snapshot contains them; after the writes.</summary>
    public List<(HostedReplica Hosted, LogIndex Through)> Releases { get; } = [];

    /// <summary>Groups that this node no longer hosts, deleted last; each with a task to complete once the deletion is durable.</summary>
    public List<(GroupId Group, TaskCompletionSource Done)> Forgets { get; } = [];

    /// <summary>Messages to send after this batch and all earlier ones are durable.</summary>
    public List<OutboundMessage> Sends { get; } = [];

    /// <summary>The loop that has time to write this batch; null if the log's own thread should.</summary>
    public EventLoop? Loop { get; set; }

    /// <summary>Asks the writer to free old segments now, instead of waiting until further writes make that due.</summary>
    public bool Shortens { get; set; }

    /// <summary>The batch needs a sync now. Otherwise the next sync is enough.</summary>
    public bool MustSync { get; private set; }

    /// <summary>
    /// Whether a replica must learn at once that its writes are durable. A follower need not: its acknowledgements are among the
    /// <see cref="Sends"/>, so it has nothing to do until its next message or timer.
    /// </summary>
    public bool IsReportAwaited { get; private set; }

    /// <summary>The batch has no work.</summary>
    public bool IsEmpty => Persists.Count == 0 && Sends.Count == 0 && Releases.Count == 0 && Forgets.Count == 0
        && RegisterPersists.Count == 0 && Checkpoints.Count == 0 && CheckpointsEnded.Count == 0
        && Rewrites.Count == 0 && Refusals.Count == 0;

    /// <summary>Takes an empty job from the pool.</summary>
    public static WalJob Rent() => Pool.Rent();

    /// <summary>Adds a write of Raft. Only for the replica's loop.</summary>
    public void Add(HostedReplica hosted, Effect.Persist persist)
    {
        Persists.Add((hosted, persist));
        MustSync |= persist.MustSync;
        IsReportAwaited |= hosted.Replica.Raft.Role != Role.Follower || persist.Identity is not null || persist.ResetTo is not null;
    }

    /// <summary>Adds a write of registers, after Raft's writes.</summary>
    public void Add(HostedReplica hosted, RegisterEffect.Persist persist)
    {
        RegisterPersists.Add((hosted, persist));
        MustSync = true;
        IsReportAwaited = true;
    }

    /// <summary>Adds a message that waits for the disk.</summary>
    public void Add(OutboundMessage message, bool mustSync)
    {
        Sends.Add(message);
        MustSync |= mustSync;
    }

    /// <summary>Returns the job to the pool.</summary>
    public void Return()
    {
        Persists.Clear();
        RegisterPersists.Clear();
        Checkpoints.Clear();
        CheckpointsEnded.Clear();
        Rewrites.Clear();
        Refusals.Clear();
        Releases.Clear();
        Forgets.Clear();
        Sends.Clear();
        MustSync = false;
        IsReportAwaited = false;
        Shortens = false;
        Loop = null;
        Pool.Return(this);
    }
}
