using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>The follower's side of replication (the paper, figure 2, AppendEntries).</content>
public sealed partial class Raft
{
    private (Term Term, LogIndex Index) _agreed; // Up to this index, this log is known to equal that of the term's leader.

    /// <summary>Whether this replica has caught up with its group since it started.</summary>
    public InitialCatchUp InitialCatchUp { get; } = new();

    private void OnAppendEntries(NodeId from, AppendEntries request)
    {
        HearLeader(from);
        InitialCatchUp.NoteLeaderCommit(Term, request.LeaderCommit);
        if (!IsWellFormed(request))
        {
            return;
        }

        CompareWithLeader(request.Checksum);
        if (DetectConflict(request))
        {
            Refuse(from, request);
            return;
        }

        var previous = request.PrevLogIndex;
        var entries = request.Entries;
        if (previous < Log.Base.Index)
        {
            // Entries up to the base (the last entry that a snapshot has replaced) are committed, so the leader's log has the same ones.
            // Only the later entries need a check.
            var compactedCount = (int)Math.Min(Log.Base.Index - previous, (ulong)entries.Count);
            entries = [.. entries.Skip(compactedCount)];
            previous = Log.Base.Index;
        }
        else if (Log.TermAt(previous) != request.PrevLogTerm)
        {
            Refuse(from, request);
            return;
        }

        entries = HasNoSpace ? FittingOnFullDisk(entries) : entries;
        StoreEntries(entries);
        var verified = previous + (ulong)entries.Count; // This message proves that the log equals the leader's up to this index.
        PassOn(from, request, verified);
        CommitIndex = LogIndex.Max(CommitIndex, LogIndex.Min(request.LeaderCommit, verified));

        var agreedIndex = _agreed.Term == Term ? LogIndex.Max(_agreed.Index, verified) : verified;
        _agreed = (Term, agreedIndex);

        // A heartbeat is answered at once with what is already durable, because a read round must not wait for the sync of a
        // write.
        var match = entries.Count > 0 ? verified : LogIndex.Min(verified, _durableIndex);
        Send(
            from,
            new AppendEntriesReply(
                Term,
                Success: true,
                match,
                ConflictIndex: default,
                ConflictTerm: default,
                RejectedIndex: default,
                request.Round,
                HasNoSpace)
            {
                Registers = Registers,
                Lease = Grant(request.Lease),
                Checksum = _checksum,
                Comparison = WithLeader
            },
            DurableThrough(match));
    }

    /// <summary>Handles the sender of a message as the leader of this term.</summary>
    private void HearLeader(NodeId leader)
    {
        Invariant.Require(Role != Role.Leader, "a term has one leader (Election Safety)");
        if (Role != Role.Follower || Leader != leader)
        {
            BecomeFollower(Term, leader);
        }

        IsQuiet = false;
        _lastLeaderContact = _now;
        RestartElectionTimer();
    }

    /// <summary>
    /// The leader of this term has committed everything up to <paramref name="index"/>. This replica commits the part of it that
    /// it is known to share with the leader. A leader's log never changes within its term, so a log that agreed with it once
    /// still does.
    /// </summary>
    private void LeaderCommitted(LogIndex index)
    {
        if (_agreed.Term == Term)
        {
            CommitIndex = LogIndex.Max(CommitIndex, LogIndex.Min(LogIndex.Min(index, _agreed.Index), Log.LastIndex));
        }
    }

    /// <summary>
    /// Steps 3 and 4 of AppendEntries in figure 2. Only a conflicting entry removes the entries after it. A late or repeated
    /// message removes nothing.
    /// </summary>
    private void StoreEntries(IReadOnlyList<Entry> entries)
    {
        foreach (var entry in entries)
        {
            var term = Log.TermAt(entry.Index);
            if (term == entry.Term)
            {
                continue;
            }

            if (term is not null)
            {
                TruncateLog(entry.Index);
            }

            AppendToLog(entry);
        }
    }

    private void Refuse(NodeId from, AppendEntries request)
    {
        var conflictIndex = Log.LastIndex.Next;
        var conflictTerm = Term.Zero;
        if (Log.TermAt(request.PrevLogIndex) is { } term)
        {
            conflictTerm = term;

            // Committed entries need not be resent. The next probe then also checks the last committed entry, before a snapshot could
            // replace it.
            conflictIndex = LogIndex.Max(Log.FirstOfTermAt(request.PrevLogIndex), CommitIndex.Next);
        }

        Send(
            from,
            new AppendEntriesReply(
                Term, Success: false, MatchIndex: default, conflictIndex, conflictTerm, request.PrevLogIndex, request.Round, HasNoSpace)
            {
                Registers = Registers,
                Checksum = _checksum,
                Comparison = WithLeader
            },
            PendingHardState);
    }

    /// <summary>
    /// Checks that entries are consecutive, that terms do not decrease or exceed the message's term, and that this release can
    /// read the configurations and their format level.
    /// </summary>
    private bool IsWellFormed(AppendEntries request)
    {
        var (index, term) = (request.PrevLogIndex, request.PrevLogTerm);
        foreach (var entry in request.Entries)
        {
            if (entry.Index != index.Next || entry.Term < term || !CanRead(entry))
            {
                return false;
            }

            (index, term) = (entry.Index, entry.Term);
        }

        return term <= request.Term;
    }

    /// <summary>False for a configuration entry that is malformed, or whose format level is too new for this release.</summary>
    private bool CanRead(in Entry entry)
    {
        if (entry.Kind != EntryKind.Configuration)
        {
            return true;
        }

        var configuration = Membership.ConfigurationCodec.Decode(entry.Payload.Span);
        return configuration is not null && configuration.Level <= _options.NewestLevel;
    }
}
