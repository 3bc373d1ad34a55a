using Flotilla.Primitives;
using Flotilla.Raft.Membership;

namespace Flotilla.Raft;

/// <content>
/// Recovery after the permanent loss of a majority. An operator makes one survivor the only voter and member, without asking
/// other replicas. This may lose committed entries, and the operator is told so.
/// <para>The other members are then called <i>lost</i>. To <i>shut out</i> a data directory is to bar it from the group for ever. A replica
/// <i>expels</i> itself by durably recording that it may no longer vote or acknowledge.</para>
/// <list type="number">
/// <item><b>Only without a leader.</b> A replica refuses to recover if it hears a leader, is quiet (its leader need not send
/// anything then), was expelled, or still asks what others remember of it.</item>
/// <item><b>A recovery has terms of its own.</b> They start at the clock's time, more than <see cref="RecoveryTerms"/> above all
/// terms that the survivor knows. Elections never get that far, because each election that is won appends an entry. So a term
/// that far above a log's last entry proves that the log lacks a recovery.</item>
/// <item><b>A replica that lacks a recovery is mute</b> (<see cref="LacksRecovery"/>), also after a restart. It requests and
/// grants no votes. It answers only a leader of that term or a later one, which brings the configuration. So the lost replicas
/// never learn a recovery's terms from each other and never lead in them. No two entries have the same index and term (Log
/// Matching).</item>
/// <item><b>All members except the survivor are shut out.</b> They may hold committed entries that the group has replaced, so
/// they never follow, lead or count. The configuration lists their data directories (<see cref="Configuration.IsShutOut"/>).
/// Members accept nothing from them, and never add them again.</item>
/// <item><b>A lost replica stops by itself.</b> If it contacts a member, or the only voter reaches it
/// (<see cref="TellTheLost"/>), it learns in a recovery's term that another directory is the member. It expels itself
/// and keeps that term, both durably. By invariant 3, no other lost replica can admit it again.</item>
/// <item><b>The later recovery wins.</b> If the survivor is lost too and a lost replica is recovered, each has shut out the
/// other. The one with the older terms expels itself as in invariant 5. After each start, a survivor asks the lost replicas about a later
/// recovery before it leads.</item>
/// </list>
/// <para>No protocol can prevent this: lost replicas that return together, and reach no member, serve their old data to clients
/// that reach them. The manual says to erase their disks. A release without this recovery is not mute, and may lead in a later
/// term. The members then continue above that term, and the old replica follows.</para>
/// </content>
public sealed partial class Raft
{
    /// <summary>More terms than a group can go through without appending an entry.</summary>
    private const ulong RecoveryTerms = 1 << 20;

    /// <summary>
    /// The number of terms per millisecond of the clock, as a power of two. Recoveries a few seconds apart then differ by more
    /// than <see cref="RecoveryTerms"/>, and terms stay below 2^53.
    /// </summary>
    private const int TermsPerMsBits = 10;

    /// <summary>This replica takes part in the group, so it can be recovered.</summary>
    public bool MayRecover => Admitted && !LacksRecovery && !LacksItsPast && Configuration.Find(_self) is not null;

    /// <summary>This replica knows a recovery's term, but does not have the configuration of that recovery.</summary>
    private bool LacksRecovery => IsBeyondRecovery(Term);

    /// <summary>This replica is the only voter since a recovery, and notifies the lost ones.</summary>
    private bool SearchesForLost => Configuration.Voters.Count == 1 && Configuration.Lost.Any();

    /// <summary>
    /// Makes this replica the only voter and member, and the leader. All others are shut out for ever, including live ones. The
    /// caller has made sure that no majority is available, and that no other survivor has a newer log.
    /// </summary>
    /// <param name="wallMs">Milliseconds since the Unix epoch.</param>
    /// <param name="now">The time.</param>
    /// <param name="known">
    /// Returns the data directory of a node, or none. Used for initial members that this replica never met. They must be shut out
    /// too.
    /// </param>
    /// <returns>False, without any change, if there is or may be a live leader, or if this replica has no part in the group.</returns>
    public bool Recover(long wallMs, Instant now, Func<NodeId, Incarnation> known)
    {
        _now = now;
        if (LeaderIsAlive || IsQuiet || IsListening || !MayRecover)
        {
            return false;
        }

        var termFromClock = (ulong)Math.Max(wallMs, 0) << TermsPerMsBits;
        var recoveryTerm = new Term(Math.Max(termFromClock, Term.Value + (2 * RecoveryTerms)));
        BecomeFollower(recoveryTerm, default);
        _votedFor = _self;

        // A log of an old level is converted by the same entry, so that the recovery follows the rules of a level that is served.
        var members = WithKnownIncarnations(Configuration).WithIncarnations(known).AtLevel(Math.Max(Level, FormatLevel.Oldest));
        var survivorAlone = members.Recovering(_self, CommitIndex);
        AppendToLog(new Entry(Log.LastIndex.Next, Term, EntryKind.Configuration, ConfigurationCodec.Encode(survivorAlone)));
        IsRemoved = false;
        StartPreVote();
        return true;
    }

    /// <summary>
    /// If a recovery lies between an entry of term <paramref name="before"/> and a following entry of <paramref name="term"/>, returns when
    /// that recovery was requested, in milliseconds since the Unix epoch; otherwise null. The result is too early if the survivor's clock
    /// was behind the group's terms.
    /// </summary>
    public static long? RecoveredAtMs(Term before, Term term) =>
        term.Value > before.Value + RecoveryTerms ? (long)(term.Value >> TermsPerMsBits) : null;

    /// <summary>Whether a term is so far above this log's last entry that a recovery must lie between them (invariant 2).</summary>
    private bool IsBeyondRecovery(Term term) => term.Value > Log.LastTerm.Value + RecoveryTerms;

    /// <summary>
    /// Handles a message from a data directory that a recovery has shut out. If the sender's term comes from a later recovery, this
    /// replica has lost (invariant 6). Otherwise the sender is told that it is shut out (invariant 5).
    /// </summary>
    private void OnShutOut(NodeId from, Message message)
    {
        _witnesses.Heard(from);
        if (!Admitted)
        {
            return;
        }

        if (IsBeyondRecovery(message.Term))
        {
            ExpelSelf(message.Term);
            return;
        }

        // The sender leads or campaigns in a term that is not older than this one, so the members must continue above that term.
        if (message.Term >= Term && message is AppendEntries or RequestVote { PreVote: false })
        {
            BecomeFollower(message.Term.Next, default);
        }

        if (message is RequestVote or AppendEntries or EmptyRequest)
        {
            Send(from, new NotMember(Term, ConfigurationIndex), PendingHardState);
            TellThatItIsShutOut(from);
        }
    }

    private void TellTheLost()
    {
        if (SearchesForLost)
        {
            foreach (var lost in Configuration.Lost)
            {
                TellThatItIsShutOut(lost);
            }
        }
    }

    // Sends a heartbeat that names this replica's own data directory as the receiver's. That is never the lost replica's directory, so
    // the lost replica expels itself.
    private void TellThatItIsShutOut(NodeId lost)
    {
        if (!Leader.IsNone)
        {
            var heartbeat = new AppendEntries(
                Term,
                PrevLogIndex: LogIndex.Zero,
                PrevLogTerm: Term.Zero,
                Entries: [],
                LeaderCommit: LogIndex.Zero,
                Round: 0,
                ReceiverIncarnation: _incarnation,
                Leader: Leader == _self ? default : Leader);
            Send(lost, heartbeat, PendingHardState);
        }
    }
}
