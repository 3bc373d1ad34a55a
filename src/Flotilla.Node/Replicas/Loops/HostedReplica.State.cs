using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Loops;

/// <content>The replica's place in the work of its event loop. A pass of the loop gives inputs to replicas, then flushes each.</content>
internal sealed partial class HostedReplica
{
    private volatile Life _life = Life.New;
    private Checkpoint _checkpoint = Checkpoint.None;
    private PersistSequence _lastSync;

    /// <summary>New becomes Idle once. Idle and Touched alternate with the passes of the loop. Gone is final.</summary>
    private enum Life
    {
        /// <summary>The loop adopts the replica with its first input, whichever thread posts that.</summary>
        New,

        /// <summary>The loop steps the replica, and has flushed it since its last input.</summary>
        Idle,

        /// <summary>The replica got an input in this pass, so the pass must flush it.</summary>
        Touched,

        /// <summary>The replica was deleted: the loop no longer steps it, and drops its inputs.</summary>
        Gone,
    }

    /// <summary>The state of the checkpoint that saves the writes of the modes quorum and async. Only one is written at a time.</summary>
    private enum Checkpoint
    {
        None,
        Wanted,
        Writing,
        WritingAndWanted,
    }

    /// <summary>The replica was deleted. Any thread.</summary>
    public bool IsGone => _life == Life.Gone;

    /// <summary>
    /// The replica's <see cref="Shards.Replica.NextDeadline"/> after its last flush. Only inputs change it, and a flush follows each.
    /// </summary>
    public Instant Deadline { get; private set; } = Instant.Never;

    /// <summary>When its loop next checks <see cref="Deadline"/>, at the latest. See <see cref="Deadlines"/>.</summary>
    public Instant ComesUp { get; private set; } = Instant.Never;

    /// <summary>The loop begins to step the replica. False if it has taken the replica before.</summary>
    public bool TryTake() => Change(Life.New, Life.Idle);

    /// <summary>The replica gets an input. True for the first one since its last flush.</summary>
    public bool TryTouch() => Change(Life.Idle, Life.Touched);

    /// <summary>The replica gets no more flushes. Answers its requests, and returns its memory.</summary>
    public void Abandon()
    {
        foreach (var call in Calls.RemoveAll())
        {
            call.Abandon();
        }

        Replica.ReleaseMemory();
    }

    /// <summary>The replica is deleted.</summary>
    public void End() => _life = Life.Gone;

    /// <summary>Sets <see cref="Deadline"/>. True if <see cref="ComesUp"/> became earlier, so that it needs a new timer.</summary>
    public bool SetDeadline(Instant deadline)
    {
        var isEarlier = deadline < ComesUp;
        Deadline = deadline;
        if (isEarlier)
        {
            ComesUp = deadline;
        }

        return isEarlier;
    }

    /// <summary>The timer for <see cref="ComesUp"/> was removed.</summary>
    public void CameUp() => ComesUp = Instant.Never;

    /// <summary>Notes a persist (a numbered write to the log), to remember the last one that requests a sync.</summary>
    public void NotePersist(Effect.Persist persist) => _lastSync = persist.MustSync ? persist.Sequence : _lastSync;

    /// <summary>Whether a send that waits for this persist must request a sync of its own, because no persist since has one.</summary>
    public bool LacksSync(PersistSequence persist) => persist.Value > _lastSync.Value;

    /// <summary>Requests a checkpoint of the registers. It begins with a flush, after the one that is being written.</summary>
    public void WantCheckpoint() =>
        _checkpoint = _checkpoint is Checkpoint.None or Checkpoint.Wanted ? Checkpoint.Wanted : Checkpoint.WritingAndWanted;

    /// <summary>True if a checkpoint must be written now. <see cref="EndCheckpoint"/> follows.</summary>
    public bool TryBeginCheckpoint()
    {
        var begins = _checkpoint == Checkpoint.Wanted;
        _checkpoint = begins ? Checkpoint.Writing : _checkpoint;
        return begins;
    }

    /// <summary>Ends a checkpoint. A failed one is repeated: after the end of an epoch, nothing else may request it again.</summary>
    public void EndCheckpoint(bool failed) =>
        _checkpoint = failed || _checkpoint is Checkpoint.Wanted or Checkpoint.WritingAndWanted ? Checkpoint.Wanted : Checkpoint.None;

    private bool Change(Life from, Life to)
    {
        if (_life != from)
        {
            return false;
        }

        _life = to;
        return true;
    }
}
