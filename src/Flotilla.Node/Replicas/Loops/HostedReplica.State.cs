using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Loops;

/// <content>The replica's place in the work of its event loop. A pass of the loop gives inputs to replicas, then flushes each.</content>
internal sealed partial class HostedReplica
{
    private volatile Life _life = Life.New;
    private Checkpoint _checkpoint = Checkpoint.None;
    private PersistSequence _lastSyncingPersist;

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

    /// <summary>The loop steps the replica, and has begun to flush it since its last input.</summary>
    public bool IsIdle => _life == Life.Idle;

    /// <summary>
    /// The replica's <see cref="Shards.Replica.NextDeadline"/> after its last flush. Only inputs change it, and a flush follows each.
    /// </summary>
    public Instant Deadline { get; private set; } = Instant.Never;

    /// <summary>The time of the replica's timer in <see cref="Deadlines"/>. It is earlier than a deadline that was postponed.</summary>
    public Instant TimerAt { get; private set; } = Instant.Never;

    /// <summary>The loop begins to step the replica. False if it has taken the replica before.</summary>
    public bool TryTake() => TryChangeLife(Life.New, Life.Idle);

    /// <summary>The replica gets an input. True for the first one since its last flush.</summary>
    public bool TryTouch() => TryChangeLife(Life.Idle, Life.Touched);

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

    /// <summary>Sets <see cref="Deadline"/>. True if <see cref="TimerAt"/> became earlier, so that it needs a new timer.</summary>
    public bool SetDeadline(Instant deadline)
    {
        var isEarlier = deadline < TimerAt;
        Deadline = deadline;
        if (isEarlier)
        {
            TimerAt = deadline;
        }

        return isEarlier;
    }

    /// <summary>The timer for <see cref="TimerAt"/> was removed.</summary>
    public void ClearTimer() => TimerAt = Instant.Never;

    /// <summary>Notes a persist (a numbered write to the log), to remember the last one that requests a sync.</summary>
    public void NotePersist(Effect.Persist persist)
    {
        if (persist.MustSync)
        {
            _lastSyncingPersist = persist.Sequence;
        }
    }

    /// <summary>Whether neither this persist nor a later one requests a sync. A message that waits for it must then request one.</summary>
    public bool LacksSync(PersistSequence persist) => persist.Value > _lastSyncingPersist.Value;

    /// <summary>Requests a checkpoint. It begins in the next flush in which no other checkpoint is being written.</summary>
    public void WantCheckpoint() =>
        _checkpoint = _checkpoint is Checkpoint.None or Checkpoint.Wanted ? Checkpoint.Wanted : Checkpoint.WritingAndWanted;

    /// <summary>True if a checkpoint must be written now. <see cref="EndCheckpoint"/> follows.</summary>
    public bool TryBeginCheckpoint()
    {
        if (_checkpoint != Checkpoint.Wanted)
        {
            return false;
        }

        _checkpoint = Checkpoint.Writing;
        return true;
    }

    /// <summary>
    /// Ends a checkpoint. A failed one is repeated, because once the shard has left mode quorum or async, no write would request it again.
    /// </summary>
    public void EndCheckpoint(bool failed)
    {
        var wasRequestedAgain = _checkpoint is Checkpoint.Wanted or Checkpoint.WritingAndWanted;
        _checkpoint = failed || wasRequestedAgain ? Checkpoint.Wanted : Checkpoint.None;
    }

    private bool TryChangeLife(Life from, Life to)
    {
        if (_life != from)
        {
            return false;
        }

        _life = to;
        return true;
    }
}
