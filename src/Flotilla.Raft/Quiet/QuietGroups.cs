using Flotilla.Raft.Membership;

namespace Flotilla.Raft.Quiet;

/// <summary>
/// Failure detection for the idle Raft groups of one event loop. An idle group becomes <i>quiet</i>: it stops its own heartbeats and
/// timers, and relies on heartbeats between nodes, which all quiet groups share (<c>Raft.Quiet.cs</c>).
/// <para>This class tracks which nodes need this loop's heartbeat, whose heartbeats the loop depends on, and which nodes have been silent
/// for too long. It does no I/O: the host sends what <see cref="TakeBeat"/> returns, reports what it receives, and wakes the groups that
/// <see cref="TakeSilent"/> returns. Not thread-safe.</para>
/// </summary>
/// <param name="self">This node, to which no heartbeats go.</param>
/// <param name="options">The options of the groups, which are the same for all.</param>
/// <typeparam name="T">The host's type for a group.</typeparam>
/// <remarks>
/// <list type="number">
/// <item>This object holds exactly the groups whose replica was quiet when it was last noted.</item>
/// <item>A node gets heartbeats while it is a member of a group that is led quietly here, or leads a group that is quiet
/// here.</item>
/// <item>So both sides detect a failure. A leader that cannot hear a majority of its members is as useless as one that cannot
/// reach them. It wakes and checks whether it still has a majority (CheckQuorum).</item>
/// <item>If all groups of a loop are quiet, it sends half as many heartbeats. This is still three per election timeout.</item>
/// </list>
/// </remarks>
public sealed class QuietGroups<T>(NodeId self, RaftOptions options)
    where T : class
{
    private readonly Dictionary<T, GroupState> _states = [];
    private readonly SortedList<NodeId, Peer> _peers = []; // Each pass of the loop enumerates this list, without allocating.
    private readonly List<Source> _sources = [];
    private readonly List<T> _led = [];
    private Instant _nextBeat = Instant.Never;

    /// <summary>
    /// After this silence a node counts as dead: the shortest <see cref="Raft.ElectionTimeoutMs"/> of the loop's replicas. The host
    /// sets it when that changes.
    /// </summary>
    public int ElectionTimeoutMs { get; set; } = options.ElectionTimeoutMs;

    /// <summary>The number of quiet groups.</summary>
    public int Count => _states.Count;

    /// <summary>When <see cref="TakeBeat"/> or <see cref="TakeSilent"/> has something to do.</summary>
    public Instant NextDeadline
    {
        get
        {
            var next = _nextBeat;
            foreach (var source in _sources)
            {
                next = Instant.Min(next, source.LastHeard.PlusMs(ElectionTimeoutMs));
            }

            for (var i = 0; i < _peers.Count; i++)
            {
                var peer = _peers.GetValueAtIndex(i);
                if (peer.Led > 0 && !peer.IsSilent)
                {
                    next = Instant.Min(next, peer.LastHeard.PlusMs(ElectionTimeoutMs));
                }
            }

            return next;
        }
    }

    /// <summary>Updates the state of a group. The host calls this after each step of the group.</summary>
    public void Note(T group, Raft raft, Instant now)
    {
        ArgumentNullException.ThrowIfNull(raft);
        var known = _states.GetValueOrDefault(group);
        if (!raft.IsQuiet)
        {
            Forget(group, known);
            return;
        }

        if (known is null || known.IsOutdatedBy(raft))
        {
            Forget(group, known);
            var leads = raft.Role == Role.Leader;
            known = new GroupState(raft.Term, raft.Configuration, leads ? null : SourceOf(raft.Leader, raft.LeaderPulse));
            _states.Add(group, known);
            var groups = known.Source?.Groups ?? _led;
            groups.Add(group);
            foreach (var node in PeersOf(known))
            {
                AddSharedGroup(node, leads, now);
            }
        }

        // A message from the leader to this group also proves that the leader's loop is alive.
        known.Source?.Hear(raft.LastLeaderContact);
    }

    /// <summary>Removes a group that has no replica here any more.</summary>
    public void Forget(T group) => Forget(group, _states.GetValueOrDefault(group));

    /// <summary>
    /// Returns whether a heartbeat is due, and to which nodes. The next one is due earlier if a group of the loop is awake.
    /// </summary>
    /// <param name="now">The time.</param>
    /// <param name="someAreAwake">Some replica of the loop is not quiet.</param>
    /// <param name="to">Receives the nodes, in order.</param>
    public bool TakeBeat(Instant now, bool someAreAwake, List<NodeId> to)
    {
        ArgumentNullException.ThrowIfNull(to);
        if (now < _nextBeat)
        {
            return false;
        }

        to.AddRange(_peers.Keys);
        var slowMs = Math.Min(2.0 * options.HeartbeatMs, options.ElectionTimeoutMs / 3.0);
        _nextBeat = now.PlusMs(someAreAwake ? Math.Min(options.HeartbeatMs, slowMs) : slowMs);
        return true;
    }

    /// <summary>A heartbeat of a node's loop arrived; the latest one counts.</summary>
    public void Heard(NodeId node, Pulse pulse, Instant at)
    {
        foreach (var source in _sources)
        {
            if (source.Is(node, pulse))
            {
                source.Hear(at);
            }
        }

        if (_peers.TryGetValue(node, out var peer))
        {
            peer.Hear(at);
        }
    }

    /// <summary>A heartbeat of any loop of a node arrived, so the node is alive.</summary>
    public void Heard(NodeId node, Instant at)
    {
        if (_peers.TryGetValue(node, out var peer))
        {
            peer.Hear(at);
        }
    }

    /// <summary>The nodes with which this loop shares quiet groups, in order.</summary>
    public IEnumerable<NodeId> Peers => _peers.Keys;

    /// <summary>The heartbeats that groups here depend on, so that the host can look up which of them arrived.</summary>
    public IEnumerable<(NodeId Node, Pulse Pulse)> Sources => _sources.Select(static source => (source.Node, source.Pulse));

    /// <summary>
    /// When a heartbeat or message from the loop of the group's leader last arrived; <c>null</c> for a group that is awake or led
    /// here.
    /// </summary>
    public Instant? LastHeard(T group) => _states.GetValueOrDefault(group)?.Source?.LastHeard;

    /// <summary>
    /// The groups whose leader's loop has been silent for an election timeout. The host calls <see cref="Raft.LeaderIsSilent"/>
    /// on each, steps it and notes it.
    /// </summary>
    public IReadOnlyList<T> TakeSilent(Instant now) => GroupsOf(source => now.MsSince(source.LastHeard) >= ElectionTimeoutMs);

    /// <summary>
    /// The quiet groups that are led here, and in which a majority of the voters has been silent for an election timeout. The host calls
    /// <see cref="Raft.QuorumIsSilent"/> on each, steps it and notes it. Checked only when a node becomes silent.
    /// </summary>
    public IReadOnlyList<T> TakeForlorn(Instant now)
    {
        var hasNewlySilentPeer = false;
        for (var i = 0; i < _peers.Count; i++)
        {
            var peer = _peers.GetValueAtIndex(i);
            var isSilent = peer.Led > 0 && now.MsSince(peer.LastHeard) >= ElectionTimeoutMs;
            hasNewlySilentPeer |= isSilent && !peer.IsSilent;
            peer.IsSilent = isSilent;
        }

        return hasNewlySilentPeer ? [.. _led.Where(group => LacksMajority(_states[group].Configuration))] : [];
    }

    /// <summary>
    /// A node was restarted. Returns the groups that still depend on its earlier process, which the host treats as those of
    /// <see cref="TakeSilent"/>.
    /// </summary>
    public IReadOnlyList<T> TakeOutlived(NodeId node, Incarnation incarnation, ulong boot) =>
        GroupsOf(source => source.Node == node && (source.Pulse.Incarnation != incarnation || source.Pulse.Boot != boot));

    private T[] GroupsOf(Predicate<Source> chosen) =>
        [.. _sources.Where(source => chosen(source)).SelectMany(static source => source.Groups)];

    /// <summary>Whether this leader has lost contact with a majority of a group's voters.</summary>
    private bool LacksMajority(Configuration configuration)
    {
        var heard = configuration.Voters.Count(voter => voter == self || (_peers.TryGetValue(voter, out var peer) && !peer.IsSilent));
        return heard < Quorum.Majority.Of(configuration.Voters.Count);
    }

    /// <summary>For a group that is led here: its other members. Otherwise its leader.</summary>
    private IEnumerable<NodeId> PeersOf(GroupState state) =>
        state.Source is { } source
            ? [source.Node]
            : state.Configuration.Members.Select(static member => member.Id).Where(id => id != self);

    /// <summary>Counts one more quiet group in common with a node.</summary>
    private void AddSharedGroup(NodeId node, bool isLedHere, Instant now)
    {
        if (!_peers.TryGetValue(node, out var peer))
        {
            peer = new Peer();
            _peers.Add(node, peer);
        }

        peer.Shared++;
        peer.Led += isLedHere ? 1 : 0;
        peer.Hear(now); // The peer has just sent or accepted a request to become quiet.
        _nextBeat = Instant.Min(_nextBeat, now);
    }

    private void Forget(T group, GroupState? state)
    {
        if (state is null)
        {
            return;
        }

        _states.Remove(group);
        if (state.Source is { } source)
        {
            source.Groups.Remove(group);
            if (source.Groups.Count == 0)
            {
                _sources.Remove(source);
            }
        }
        else
        {
            _led.Remove(group);
        }

        foreach (var node in PeersOf(state))
        {
            var peer = _peers[node];
            peer.Led -= state.Source is null ? 1 : 0;
            peer.Shared--;
            if (peer.Shared == 0)
            {
                _peers.Remove(node);
            }
        }

        if (_peers.Count == 0)
        {
            _nextBeat = Instant.Never;
        }
    }

    private Source SourceOf(NodeId node, Pulse pulse)
    {
        if (_sources.Find(source => source.Is(node, pulse)) is { } known)
        {
            return known;
        }

        var made = new Source(node, pulse);
        _sources.Add(made);
        return made;
    }

    /// <summary>The last noted state of a quiet group. It has no source if the group is led here.</summary>
    private sealed class GroupState(Term term, Configuration configuration, Source? source)
    {
        public Term Term => term;

        public Configuration Configuration => configuration;

        public Source? Source => source;

        /// <summary>Whether the replica's term, members, role or leader have changed since this state was noted.</summary>
        public bool IsOutdatedBy(Raft raft)
        {
            if (term != raft.Term || !ReferenceEquals(configuration, raft.Configuration))
            {
                return true;
            }

            var leads = raft.Role == Role.Leader;
            return source is null ? !leads : leads || !source.Is(raft.Leader, raft.LeaderPulse);
        }
    }

    /// <summary>One series of heartbeats, and the groups that depend on it.</summary>
    private sealed class Source(NodeId node, Pulse pulse)
    {
        public NodeId Node => node;

        public Pulse Pulse => pulse;

        public Instant LastHeard { get; private set; } = Instant.LongAgo;

        public List<T> Groups { get; } = [];

        public bool Is(NodeId otherNode, Pulse otherPulse) => node == otherNode && pulse == otherPulse;

        public void Hear(Instant at) => LastHeard = Instant.Max(at, LastHeard);
    }

    /// <summary>A node that shares quiet groups with this loop.</summary>
    private sealed class Peer
    {
        /// <summary>The number of quiet groups here that the node leads or is a member of.</summary>
        public int Shared { get; set; }

        /// <summary>The number of quiet groups that are led here, and of which the node is a member.</summary>
        public int Led { get; set; }

        public Instant LastHeard { get; private set; } = Instant.LongAgo;

        /// <summary>The node had been silent for too long at the last check.</summary>
        public bool IsSilent { get; set; }

        public void Hear(Instant at)
        {
            if (at > LastHeard)
            {
                LastHeard = at;
                IsSilent = false;
            }
        }
    }
}
