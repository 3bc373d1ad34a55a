namespace Flotilla.Raft.Progress;

/// <summary>
/// Tells whether a replica has caught up with its group since it started. Until then the group's majority can't rely on the replica, so
/// its node must not report that it is ready (hazard 102).
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>The target is the first commit index that a leader names.</b> Later ones do not count, so steady writes can't keep a replica
/// from reaching it. The replica's own commit index is no measure, because it never exceeds the entries that have arrived.</item>
/// <item><b>The replica also needs an entry of that leader's term.</b> A new leader may not know yet how much was committed before its
/// election, above all after a restart of all nodes. All of that precedes its first entry (Leader Completeness).</item>
/// <item><b>A new leader sets a new target.</b> A recovery may have truncated the log, which might then never reach the old target.</item>
/// <item><b>A snapshot is followed by a new target.</b> Only its sender keeps the entries that were committed during the transfer. If that
/// node were stopped before they had arrived, the replica would need another snapshot.</item>
/// <item><b>The result is final.</b> Later lag does not undo it.</item>
/// </list>
/// </remarks>
public sealed class InitialCatchUp
{
    private Term _leaderTerm;

    /// <summary>The commit index that the replica must reach; 0 until it has heard a leader.</summary>
    public LogIndex Target { get; private set; }

    /// <summary>The replica has stored and applied the log up to <see cref="Target"/>.</summary>
    public bool IsDone { get; private set; }

    /// <summary>Notes the commit index of the leader of a term, which may be this replica.</summary>
    internal void NoteLeaderCommit(Term term, LogIndex commitIndex)
    {
        if (!IsDone && term > _leaderTerm)
        {
            _leaderTerm = term;
            Target = commitIndex;
        }
    }

    /// <summary>Notes that a leader's snapshot has been installed, so that the leader's next commit index becomes the target.</summary>
    internal void NoteSnapshot() => _leaderTerm = Term.Zero;

    /// <summary>Notes that the entries of <paramref name="log"/> up to <paramref name="index"/> are durable and applied.</summary>
    internal void NoteProgress(RaftLog log, LogIndex index)
    {
        if (!IsDone && _leaderTerm > Term.Zero && index >= Target)
        {
            IsDone = log.TermAt(index) >= _leaderTerm;
        }
    }
}
