using Flotilla.Primitives;

namespace Flotilla.Raft.Membership;

/// <summary>The role of a member in its group. Explicit and append-only: the values are on disk and on the wire.</summary>
public enum Suffrage : byte
{
    /// <summary>Votes; in a joint configuration in both the old and the new one.</summary>
    Voter = 0,

    /// <summary>Receives the log and has no vote until it is promoted.</summary>
    Learner = 1,

    /// <summary>Votes only in the new configuration of a joint one: the member is being promoted.</summary>
    Incoming = 2,

    /// <summary>Votes only in the old configuration of a joint one: the member is being removed.</summary>
    Outgoing = 3,
}

/// <summary>A member in a configuration.</summary>
/// <param name="Id">The node.</param>
/// <param name="Suffrage">Its role.</param>
/// <param name="Incarnation">
/// The only data directory that is this member. None for an initial member whose incarnation was unknown when the
/// configuration was made: then the one that was met first counts.
/// </param>
/// <param name="Address">
/// Its address for peers, as the operator gave it; not interpreted here. Empty for an initial member, whose address is in the
/// genesis.
/// </param>
public readonly record struct Member(NodeId Id, Suffrage Suffrage, Incarnation Incarnation, string Address)
{
    /// <summary>
    /// The replicas have diverged, and the marked members hold other data than the unmarked ones (<c>Raft.Checksums.cs</c>). That does not
    /// say which side is right.
    /// </summary>
    public bool IsMarked { get; init; }

    /// <summary>A learner that the cluster has added by itself, or the voter whose place it takes (<c>Raft.Swaps.cs</c>).</summary>
    public bool IsMoving { get; init; }

    /// <summary>An operator is removing this voter, which leaves as soon as another node has a copy of its data.</summary>
    public bool IsDrained { get; init; }

    /// <inheritdoc/>
    public override string ToString() => (IsMarked ? "!" : "") + (IsDrained ? "^" : "") + (IsMoving ? "~" : "") + Suffrage switch
    {
        Suffrage.Learner => $"{Id}?",
        Suffrage.Incoming => $"+{Id}",
        Suffrage.Outgoing => $"-{Id}",
        _ => $"{Id}",
    };
}

/// <summary>A member that was removed.</summary>
/// <param name="Id">The node.</param>
/// <param name="Incarnation">Its data directory; none if its incarnation was never known.</param>
public readonly record struct RemovedMember(NodeId Id, Incarnation Incarnation);

/// <summary>
/// The members of a group (Raft paper, section 6; dissertation, chapter 4). Immutable. A joint configuration has two halves, C-old and
/// C-new. Elections and commits need a majority of each.
/// <para>An <i>incarnation</i> is the random id of a node's data directory, so a wiped node has a new one. A <i>recovery</i> makes one
/// survivor the only member after a majority was lost. It <i>shuts out</i> the other data directories, which may never take part
/// again.</para>
/// </summary>
/// <remarks>
/// Invariants:
/// <list type="number">
/// <item>Members are unique and ordered by id. There are at most <see cref="MaxMembers"/>.</item>
/// <item>Each half has a voter. Only <see cref="None"/> has no members.</item>
/// <item>Learners belong to no half. Adding or removing one changes no majority, and so needs no joint configuration.</item>
/// <item>Not all members are marked: with one side left, the marks end.</item>
/// </list>
/// </remarks>
public sealed class Configuration : IEquatable<Configuration>
{
    /// <summary>The maximum number of members.</summary>
    public const int MaxMembers = 64;

    /// <summary>The number of removed members that are remembered; the oldest ones are dropped first.</summary>
    public const int MaxRemoved = 32;

    /// <summary>
    /// A node name that no node can have. <see cref="Removed"/> uses it for data directories that a recovery has shut out, in
    /// addition to their real names. So the format stays the same, and earlier releases see only one more removed node.
    /// </summary>
    private static readonly NodeId ShutOutName = new("=");

    /// <summary>A name that no node can have. It marks removed replicas that must not be deleted (<see cref="IsKept"/>).</summary>
    private static readonly NodeId KeptName = new("!");

    /// <summary>A configuration of these members. Throws <see cref="ArgumentException"/> if they break an invariant.</summary>
    /// <param name="members">The members, in any order.</param>
    /// <param name="removed">The removed members, oldest first.</param>
    /// <param name="level">The <see cref="Level"/>.</param>
    public Configuration(IEnumerable<Member> members, IEnumerable<RemovedMember>? removed = null, int level = FormatLevel.First)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(level, FormatLevel.First);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(level, FormatLevel.Max);
        Level = level;

        Removed = Trimmed([.. removed ?? []]);
        Member[] ordered = [.. members.OrderBy(member => member.Id)];
        if (Array.TrueForAll(ordered, static member => member.IsMarked))
        {
            ordered = [.. ordered.Select(static member => member with { IsMarked = false })];
        }

        Members = ordered;
        HasMarks = Array.Exists(ordered, static member => member.IsMarked);
        IsJoint = Array.Exists(ordered, member => member.Suffrage is Suffrage.Incoming or Suffrage.Outgoing);
        Voters = IdsWith(ordered, Suffrage.Voter, Suffrage.Incoming);
        OldVoters = IsJoint ? IdsWith(ordered, Suffrage.Voter, Suffrage.Outgoing) : [];
        Learners = IdsWith(ordered, Suffrage.Learner, Suffrage.Learner);
        for (var i = 1; i < ordered.Length; i++)
        {
            if (ordered[i].Id == ordered[i - 1].Id)
            {
                throw new ArgumentException($"Node {ordered[i].Id} is listed twice.", nameof(members));
            }
        }

        var halfLacksVoter = Voters.Count == 0 || (IsJoint && OldVoters.Count == 0);
        if (ordered.Length > MaxMembers || (ordered.Length > 0 && halfLacksVoter))
        {
            throw new ArgumentException(
                $"A configuration has 1 to {MaxMembers} members and a voter in each half, not [{string.Join(' ', ordered)}].",
                nameof(members));
        }
    }

    /// <summary>The configuration of a replica that has not learned of any yet.</summary>
    public static Configuration None { get; } = new([]);

    /// <summary>All members, ordered by id.</summary>
    public IReadOnlyList<Member> Members { get; }

    /// <summary>The voters; in a joint configuration those of C-new.</summary>
    public IReadOnlyList<NodeId> Voters { get; }

    /// <summary>The voters of C-old; empty unless joint.</summary>
    public IReadOnlyList<NodeId> OldVoters { get; }

    /// <summary>The members without a vote.</summary>
    public IReadOnlyList<NodeId> Learners { get; }

    /// <summary>
    /// Members that an operator has removed, oldest first. One leaves the list when a member with the same id is added again.
    /// Automatic placement ignores these data directories.
    /// </summary>
    public IReadOnlyList<RemovedMember> Removed { get; }

    /// <summary>
    /// The format level of the log after the entry that made this configuration, and of snapshots of that state
    /// (<see cref="FormatLevel"/>). All members can read this level. It never decreases (<c>Raft.Levels.cs</c> says why).
    /// </summary>
    public int Level { get; }

    /// <summary>
    /// Set only in the entry with which a recovery begins: the last entry that the survivor knew to be committed. At any later index, the
    /// lost majority may have committed a different entry. Null in other entries, and in old recoveries.
    /// </summary>
    public LogIndex? Confirmed { get; init; }

    /// <summary>A change of voters is in progress: majorities of both halves are needed.</summary>
    public bool IsJoint { get; }

    /// <summary>Members hold different data (<see cref="Member.IsMarked"/>).</summary>
    public bool HasMarks { get; }

    /// <summary>The learner that the cluster has added by itself; none if there is no such copy under way.</summary>
    public NodeId Copy => Members.FirstOrDefault(static member => member is { IsMoving: true, Suffrage: Suffrage.Learner }).Id;

    /// <summary>The first configuration of a group. The incarnations of its voters are not known yet.</summary>
    public static Configuration Genesis(IEnumerable<NodeId> voters, int level = FormatLevel.First) =>
        new(voters.Select(id => new Member(id, Suffrage.Voter, default, "")), level: level);

    /// <summary>The member with this id, or null.</summary>
    public Member? Find(NodeId id)
    {
        foreach (var member in Members)
        {
            if (member.Id == id)
            {
                return member;
            }
        }

        return null;
    }

    /// <summary>Whether the node has a vote, in one half or both.</summary>
    public bool IsVoter(NodeId id) => Find(id) is { Suffrage: not Suffrage.Learner };

    /// <summary>This configuration with another learner, which must not be a member yet.</summary>
    public Configuration Adding(NodeId id, Incarnation incarnation, string address) => new(
        Members.Append(new Member(id, Suffrage.Learner, incarnation, address)),
        Removed.Where(member => member.Id != id && member != new RemovedMember(KeptName, incarnation)),
        Level);

    /// <summary>This configuration in which a learner is the <see cref="Copy"/>, and takes the place of a voter, or of none.</summary>
    public Configuration Moving(NodeId learner, NodeId voter) =>
        new(Members.Select(m => m with { IsMoving = m.Id == learner || m.Id == voter }), Removed, Level);

    /// <summary>This configuration without its <see cref="Copy"/>. That node may get another one.</summary>
    public Configuration WithoutCopy() =>
        new(Members.Where(m => m.Id != Copy).Select(static m => m with { IsMoving = false }), Removed, Level);

    /// <summary>This configuration with a voter that is drained.</summary>
    public Configuration Draining(NodeId voter) =>
        new(Members.Select(m => m.Id == voter ? m with { IsDrained = true } : m), Removed, Level);

    /// <summary>
    /// This configuration without a node's marks as drained, removed or kept. A data directory that is shut out stays so.
    /// </summary>
    /// <remarks>If the node was being replaced because it was drained, that replacement is cancelled too.</remarks>
    public Configuration Welcoming(NodeId id)
    {
        var isBeingReplaced = Find(id) is { IsDrained: true, IsMoving: true };
        var members = isBeingReplaced ? WithoutCopy().Members : Members;
        return new(
            members.Select(m => m.Id == id ? m with { IsDrained = false } : m),
            Removed.Where(entry => IsShutOut(entry.Incarnation) || !IsAboutNode(entry)),
            Level);

        // The entry names the node itself, or notes that one of the node's data directories is kept.
        bool IsAboutNode(RemovedMember entry) => entry.Id == id || (entry.Id == KeptName && Removed.Contains(entry with { Id = id }));
    }

    /// <summary>This configuration in which a data directory counts as removed, although it was no member.</summary>
    public Configuration Excluding(RemovedMember directory) => new(Members, Removed.Union([directory]), Level);

    /// <summary>
    /// The joint configuration that makes a learner a voter. For the <see cref="Copy"/> it also removes the moving voter.
    /// </summary>
    public Configuration Promoting(NodeId learner) => new(
        Members.Select(m => m switch
        {
            _ when m.Id == learner => m with { Suffrage = Suffrage.Incoming, IsMoving = false },
            { IsMoving: true } when learner == Copy => m with { Suffrage = Suffrage.Outgoing },
            _ => m,
        }),
        Removed,
        Level);

    /// <summary>This configuration without a member. For a voter it is a joint configuration.</summary>
    public Configuration Removing(NodeId id)
    {
        if (IsVoter(id))
        {
            return new(Members.Select(m => m.Id == id ? m with { Suffrage = Suffrage.Outgoing, IsMoving = false } : m), Removed, Level);
        }

        var remaining = id == Copy ? WithoutCopy().Members : Members.Where(m => m.Id != id);
        var removedLearner = Members.Where(m => m.Id == id).Select(m => new RemovedMember(m.Id, m.Incarnation));
        return new(remaining, Removed.Concat(removedLearner), Level);
    }

    /// <summary>
    /// C-new: the end of a joint configuration. A voter that leaves is listed in <see cref="Removed"/>, unless the cluster has moved its
    /// replica by itself, without an operator's request.
    /// </summary>
    public Configuration LeavingJoint() =>
        new(
            Members.Where(m => m.Suffrage != Suffrage.Outgoing)
                .Select(m => m.Suffrage == Suffrage.Incoming ? m with { Suffrage = Suffrage.Voter } : m),
            Removed.Concat(Members
                .Where(m => m.Suffrage == Suffrage.Outgoing && (m.IsDrained || !m.IsMoving))
                .Select(m => new RemovedMember(m.Id, m.Incarnation))),
            Level);

    /// <summary>This configuration in which the replicas of some data directories are kept (<see cref="IsKept"/>).</summary>
    public Configuration Keeping(IEnumerable<Incarnation> directories) => new(
        Members,
        Removed.Concat(directories
            .Where(directory => !directory.IsNone && !IsKept(directory))
            .Select(static directory => new RemovedMember(KeptName, directory))),
        Level);

    /// <summary>
    /// The configuration after a recovery: one voter and no other member. All other data directories are shut out for ever.
    /// </summary>
    /// <param name="survivor">The voter. It must be a member.</param>
    /// <param name="confirmed">The last entry that it knows to be committed.</param>
    public Configuration Recovering(NodeId survivor, LogIndex confirmed)
    {
        RemovedMember[] lost = [.. Members.Where(m => m.Id != survivor).Select(static m => new RemovedMember(m.Id, m.Incarnation))];
        return new(
            Members.Where(m => m.Id == survivor).Select(static m => m with { Suffrage = Suffrage.Voter, IsMoving = false }),
            [
                .. Removed,
                .. lost,
                .. lost.Where(static member => !member.Incarnation.IsNone).Select(static member => member with { Id = ShutOutName }),
            ],
            Level)
        {
            Confirmed = confirmed,
        };
    }

    /// <summary>Nodes whose data directories a recovery has shut out, unless another directory is the member now.</summary>
    public IEnumerable<NodeId> Lost =>
        Removed.Where(member => !NamesNoNode(member) && IsShutOut(member.Incarnation)).Select(static member => member.Id);

    /// <summary>Whether an entry of <see cref="Removed"/> marks a data directory as shut out or kept, instead of naming a node.</summary>
    public static bool NamesNoNode(RemovedMember member) => member.Id == ShutOutName || member.Id == KeptName;

    /// <summary>
    /// Whether the removed replica in this data directory may hold writes that the group lacks, and is therefore kept for the operator.
    /// That is the case if it was shut out, removed while replicas differed, or removed by a release that did not record whether they
    /// differed.
    /// </summary>
    public bool IsKept(Incarnation incarnation) => IsShutOut(incarnation) || Removed.Contains(new RemovedMember(KeptName, incarnation));

    /// <summary>
    /// Whether a recovery has shut out this data directory. It may hold decisions that the group does not know, and never takes
    /// part again.
    /// </summary>
    public bool IsShutOut(Incarnation incarnation)
    {
        foreach (var member in Removed)
        {
            if (member.Incarnation == incarnation && member.Id == ShutOutName)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>This configuration with the incarnations from <paramref name="known"/> for all members that have none yet.</summary>
    public Configuration WithIncarnations(Func<NodeId, Incarnation> known) =>
        new(Members.Select(m => m.Incarnation.IsNone ? m with { Incarnation = known(m.Id) } : m), Removed, Level);

    /// <summary>Returns this configuration with new divergence marks (<c>Member.IsMarked</c>).</summary>
    public Configuration Marking(Func<NodeId, bool> isMarked) =>
        new(Members.Select(m => m with { IsMarked = isMarked(m.Id) }), Removed, Level) { Confirmed = Confirmed };

    /// <summary>Returns this configuration at another format level.</summary>
    /// <remarks>Lower levels do not record which removed replicas must be kept. So on reaching the level that does, all are kept.</remarks>
    public Configuration AtLevel(int level)
    {
        var beginsToRecordKept = Level < ReplayRule.Placement && level >= ReplayRule.Placement;
        var kept = beginsToRecordKept ? Removed.Select(static member => member.Incarnation) : [];
        return new Configuration(Members, Removed, level).Keeping(kept);
    }

    /// <inheritdoc/>
    public bool Equals(Configuration? other) =>
        other is not null && Level == other.Level && Confirmed == other.Confirmed
        && Members.SequenceEqual(other.Members) && Removed.SequenceEqual(other.Removed);

    /// <inheritdoc/>
    public override bool Equals(object? obj) => Equals(obj as Configuration);

    /// <inheritdoc/>
    public override int GetHashCode() => Members.Count;

    /// <inheritdoc/>
    public override string ToString() => string.Join(' ', Members) + (Level == FormatLevel.Newest ? "" : $" level {Level}");

    /// <summary>
    /// Limits the list of removed members to <see cref="MaxRemoved"/>. Besides removed nodes, the list holds notes that a data directory is
    /// kept or shut out. These notes take priority, but kept directories get at most a quarter of the list. The newest removed nodes fill
    /// the remaining places.
    /// </summary>
    private static RemovedMember[] Trimmed(RemovedMember[] removed)
    {
        if (removed.Length <= MaxRemoved)
        {
            return removed;
        }

        var kept = removed.Where(static member => member.Id == KeptName).TakeLast(MaxRemoved / 4);
        var shutOut = removed.Where(static member => member.Id == ShutOutName);
        RemovedMember[] notes = [.. kept.Concat(shutOut).TakeLast(MaxRemoved)];
        var nodes = removed.Where(static member => !NamesNoNode(member)).TakeLast(MaxRemoved - notes.Length);
        return [.. nodes, .. notes];
    }

    private static NodeId[] IdsWith(Member[] members, Suffrage one, Suffrage other) =>
        [.. members.Where(member => member.Suffrage == one || member.Suffrage == other).Select(member => member.Id)];
}
