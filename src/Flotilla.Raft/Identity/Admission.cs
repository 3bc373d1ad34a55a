namespace Flotilla.Raft.Identity;

/// <summary>
/// Decides whether this replica may vote (is <i>admitted</i>). A node whose disk was wiped has forgotten its votes and entries, and Raft is
/// unsafe if it takes part as if nothing had happened (hazard 17). An <i>incarnation</i> is the random id of a node's data directory, so a
/// wiped node has a new one. The <i>initial</i> replicas are those with which the group was bootstrapped.
/// </summary>
/// <remarks>
/// <para>An <i>empty</i> replica never voted and stored no entry. It cannot know whether it is new or wiped, so it asks the other
/// initial replicas. There are n initial replicas, and m is the size of a majority.</para>
/// <list type="number">
/// <item><b>n − m + 1 other empty replicas admit it.</b> If the group ever elected a leader or committed an entry, at least m
/// replicas had state. The requester may be one of them, if its disk was wiped. So at most n − m <i>others</i> are empty, and more
/// than that prove that the group never had state. With n = 1 the replica admits itself. Its host must then give a wiped
/// directory a new group id.</item>
/// <item><b>"Empty" is a lasting answer.</b> Replicas that start early stop being empty before the late ones ask. So a replica
/// durably stores the requester's incarnation before it answers "empty", and repeats the answer to that incarnation for ever. This
/// incarnation existed before the replica had any state. Another incarnation of the same node gets the answer that its
/// membership is taken.</item>
/// <item><b>All n − 1 others admit a latecomer</b> if they have state and have durably stored its incarnation. (A replica without
/// state may have been wiped itself.) Each replica stores one incarnation per peer for ever and counts votes and acknowledgements
/// from no other. An earlier incarnation cannot have led either, because each vote for it would have stored it. So no replica
/// relies on what an earlier incarnation promised.</item>
/// <item>Votes and acknowledgements count only from the stored incarnation, and only once it is stored durably.</item>
/// <item><b>Empty replicas do not admit a data directory that joined the cluster after its bootstrap.</b> The argument of 1 fails if
/// all initial voters were wiped, while the group lives on at other nodes. Nor does such a directory count for 3.</item>
/// </list>
/// </remarks>
internal sealed class Admission
{
    private readonly NodeId _self;
    private readonly Incarnation _incarnation;
    private readonly NodeId[] _others;
    private readonly SortedDictionary<NodeId, KnownPeer> _known = [];
    private readonly HashSet<NodeId> _saidEmpty = []; // Peers that have answered "empty" (rule 1).
    private readonly HashSet<NodeId> _storedThis = []; // Peers that have state, and have stored this replica's incarnation (rule 3).

    /// <param name="self">This node.</param>
    /// <param name="incarnation">Its data directory.</param>
    /// <param name="others">The other initial voters.</param>
    /// <param name="isInitial">This node is an initial voter. A node that joins later is admitted by a leader that adds it.</param>
    /// <param name="recovered">What the disk holds.</param>
    public Admission(NodeId self, Incarnation incarnation, NodeId[] others, bool isInitial, IdentityState recovered)
    {
        _self = self;
        _incarnation = incarnation;
        _others = others;
        IsInitial = isInitial;
        Admitted = recovered.Admitted || (isInitial && others.Length == 0);
        foreach (var peer in recovered.Known)
        {
            _known[peer.Peer] = peer;
        }

        Known = [.. _known.Values];
    }

    public bool Admitted { get; private set; }

    /// <summary>This node is an initial voter. Only then can the others' answers admit it.</summary>
    public bool IsInitial { get; }

    /// <inheritdoc cref="RaftRecovery.JoinedLater"/>
    public bool JoinedLater { get; init; }

    /// <summary>
    /// This data directory joined the cluster after its bootstrap, and is a member only because a leader added it with a log entry. In
    /// contrast, an initial voter that merely starts late (a latecomer) is a member without such an entry.
    /// </summary>
    public bool WasAddedByLeader => JoinedLater && (!IsInitial || Stored(_self) == _incarnation);

    /// <summary>The last peer that answered has stored another incarnation for this node.</summary>
    public bool MembershipIsTaken { get; private set; }

    /// <summary>
    /// The initial voters that have not answered since this start, ordered. Empty if this replica is admitted or joins later.
    /// </summary>
    public IReadOnlyList<NodeId> Awaited =>
        Admitted || !IsInitial ? [] : [.. _others.Where(other => !_saidEmpty.Contains(other) && !_storedThis.Contains(other))];

    /// <summary>The incarnations that go into vote replies. Each change creates a new list, so messages may keep the old one.</summary>
    public IReadOnlyList<KnownPeer> Known { get; private set; }

    public IdentityState State => new(Admitted, Known);

    /// <summary>The other initial voters.</summary>
    public IReadOnlyList<NodeId> Others => _others;

    /// <summary>A leader has confirmed that this incarnation is the member.</summary>
    public void Admit()
    {
        Admitted = true;
        MembershipIsTaken = false;
        if (JoinedLater && IsInitial)
        {
            // The own incarnation is stored like a peer's, so that a restart does not mistake this replica for the initial voter.
            _ = Meet(_self, _incarnation, selfIsEmpty: false, out _);
        }
    }

    /// <summary>A leader has said that another incarnation is the member. Earlier answers of other replicas no longer count.</summary>
    public void Expel()
    {
        _saidEmpty.Clear();
        _storedThis.Clear();
        Admitted = false;
        MembershipIsTaken = true;
    }

    /// <summary>The incarnation that is stored for a peer, or none.</summary>
    public Incarnation Stored(NodeId peer) => _known.TryGetValue(peer, out var known) ? known.Incarnation : default;

    /// <summary>Stores a peer's incarnation at first contact. Returns false if another one is stored: ignore its messages.</summary>
    public bool Meet(NodeId peer, Incarnation incarnation, bool selfIsEmpty, out bool changed)
    {
        changed = false;
        if (_known.TryGetValue(peer, out var known))
        {
            return known.Incarnation == incarnation;
        }

        _known[peer] = new KnownPeer(peer, incarnation, selfIsEmpty);
        Known = [.. _known.Values];
        changed = true;
        return true;
    }

    /// <summary>The answer to "are you empty too?" from an incarnation that <see cref="Meet"/> has seen.</summary>
    public (bool Empty, Incarnation Stored) Answer(NodeId requester, Incarnation incarnation)
    {
        return _known.TryGetValue(requester, out var known)
            ? (known.Incarnation == incarnation && known.ReportedEmpty, known.Incarnation)
            : default;
    }

    /// <summary>Processes a peer's answer. Returns true if it admits this replica.</summary>
    /// <param name="peer">The peer.</param>
    /// <param name="empty">The peer is empty, or was when it first met this replica.</param>
    /// <param name="begun">The peer has state: it has voted or stored an entry.</param>
    /// <param name="stored">The incarnation that the peer has stored for this node.</param>
    public bool Answered(NodeId peer, bool empty, bool begun, Incarnation stored)
    {
        if (JoinedLater && !begun && stored == _incarnation)
        {
            return false; // The peer may have been wiped too, so its answer proves nothing.
        }

        MembershipIsTaken = stored != _incarnation;
        if (Admitted || MembershipIsTaken || !IsInitial)
        {
            return false;
        }

        if (begun)
        {
            _storedThis.Add(peer);
        }

        if (empty && !JoinedLater)
        {
            _saidEmpty.Add(peer);
        }

        var voters = _others.Length + 1;
        var groupNeverHadState = _saidEmpty.Count >= voters - Quorum.Majority.Of(voters) + 1; // Rule 1.
        var allKnowThisIncarnation = _storedThis.Count == _others.Length; // Rule 3.
        Admitted = groupNeverHadState || allKnowThisIncarnation;
        return Admitted;
    }

    /// <summary>
    /// Whether the incarnations sent along with a vote name another one than <paramref name="incarnation"/> for
    /// <paramref name="voter"/>.
    /// </summary>
    public static bool Contradicts(IReadOnlyList<KnownPeer> known, NodeId voter, Incarnation incarnation)
    {
        foreach (var peer in known)
        {
            if (peer.Peer == voter && peer.Incarnation != incarnation)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Whether a vote reply names another incarnation for this replica.</summary>
    public bool ContradictsSelf(IReadOnlyList<KnownPeer> known) => Contradicts(known, _self, _incarnation);
}
