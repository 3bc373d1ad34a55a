using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>
/// Keeps the processes of other clusters out, and remembers the contacts with them for <c>status</c>. All that processes exchange travels
/// on their peer connections, so this one check in the handshake covers Raft, gossip, placement and forwarded requests. Thread-safe.
/// <para>Two ids are compared. Clusters that an earlier release bootstrapped separately can have the same cluster id, so each is assigned a
/// bootstrap id after its conversion. The id is 0 until a process learns it, and in newer clusters, which need none.</para>
/// </summary>
internal sealed class ClusterGuard
{
    /// <summary>How long a contact is reported. A process that is refused dials again every second.</summary>
    private const double ReportMs = 10_000;
    private const int MaxContacts = 32;

    private readonly Lock _gate = new();
    private readonly SortedDictionary<string, Contact> _contacts = new(StringComparer.Ordinal);

    /// <inheritdoc cref="Hello.AssignedBootstrapId"/>
    public ulong AssignedBootstrapId { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>The data directory with which the cluster knows a node; none if this process has not heard of the node.</summary>
    public Func<NodeId, Incarnation> DirectoryOf { get; set; } = static _ => default;

    /// <summary>The cluster's format level, as far as this process knows it.</summary>
    public Func<int> Level { get; set; } = static () => FormatLevel.Oldest;

    /// <summary>
    /// The node from whose status a router learned of the cluster. A router takes its bootstrap id only from this node, since a second
    /// bootstrap may answer at the other addresses. None if any node will do.
    /// </summary>
    public NodeId Introducer
    {
        get
        {
            lock (_gate)
            {
                return field;
            }
        }

        set
        {
            lock (_gate)
            {
                field = value;
            }
        }
    }

    /// <summary>Gives a router the bootstrap id of its cluster. The first id other than 0 counts.</summary>
    public void Adopt(ulong id)
    {
        lock (_gate)
        {
            if (AssignedBootstrapId == 0)
            {
                AssignedBootstrapId = id;
            }
        }
    }

    /// <summary>Checks the first frame of another process.</summary>
    /// <exception cref="OtherClusterException">The process belongs to another cluster.</exception>
    /// <exception cref="HandshakeException">The process is unknown here, and lacks the bootstrap id.</exception>
    public void Check(Hello remote, Hello self)
    {
        if (remote.ClusterId != self.ClusterId)
        {
            throw Refuse(remote, self, $"node {remote.Node} belongs to cluster {remote.ClusterId:x16}, this one to {self.ClusterId:x16}");
        }

        // A router has no data directory, so it learns the bootstrap id from a node.
        if (self.IsRouter && AssignedBootstrapId == 0 && remote.AssignedBootstrapId != 0)
        {
            if (Introducer is { IsNone: false } introducer && introducer != remote.Node)
            {
                throw new NotYetException($"this router waits for the bootstrap id of node {introducer}");
            }

            Adopt(remote.AssignedBootstrapId);
        }

        if (!IsOtherBootstrap(remote))
        {
            // This process has no bootstrap id yet, so it can't tell whether the other node is of its cluster; only the other node can.
            // Note the contact provisionally. If that node accepts this one, its gossip soon makes it known here, which clears the contact.
            if (AssignedBootstrapId == 0 && remote is { AssignedBootstrapId: not 0, IsRouter: false, Rpc: { } address })
            {
                NoteContact(address, unlessKnown: remote.Node);
            }

            return;
        }

        // A node without a bootstrap id may be a member whose data directory this process has not heard of yet, so it may try again.
        if (remote.AssignedBootstrapId == 0 && DirectoryOf(remote.Node).IsNone)
        {
            throw remote.Release.RefusalAt(Level()) is { } refusal
                ? new HandshakeException($"node {remote.Node} {refusal}")
                : new NotYetException($"node {remote.Node} has no bootstrap id, and {self.Node} does not know its data directory yet");
        }

        var theirs = remote.AssignedBootstrapId == 0 ? "no bootstrap id" : $"bootstrap id {remote.AssignedBootstrapId:x16}";
        var difference =
            $"node {remote.Node} belongs to cluster {remote.ClusterId:x16} with {theirs}, this one has {AssignedBootstrapId:x16}";
        throw Refuse(remote, self, difference);
    }

    /// <summary>
    /// Whether a process with this cluster id comes from another bootstrap. A node without an id may be a member that has not learned
    /// the id yet. But if it began a cluster with a data directory that this cluster does not know, it began another one.
    /// </summary>
    public bool IsOtherBootstrap(Hello remote)
    {
        var ours = AssignedBootstrapId;
        if (ours == 0 || remote.AssignedBootstrapId == ours)
        {
            return false;
        }

        if (remote.AssignedBootstrapId != 0)
        {
            return true;
        }

        var beganACluster = remote is { IsRouter: false, HasJoined: false };
        return beganACluster && DirectoryOf(remote.Node) != remote.Incarnation;
    }

    /// <summary>Notes that a process of another cluster is at an address.</summary>
    /// <param name="address">The address of the process.</param>
    /// <param name="unlessKnown">The contact is forgotten once <see cref="DirectoryOf"/> knows this node.</param>
    public void NoteContact(string address, NodeId unlessKnown = default)
    {
        lock (_gate)
        {
            ForgetOldContacts();
            if (_contacts.Count < MaxContacts || _contacts.ContainsKey(address))
            {
                _contacts[address] = new Contact(NodeClock.Now, unlessKnown);
            }
        }
    }

    /// <summary>A warning while this process is in contact with another cluster.</summary>
    /// <param name="process">This process.</param>
    public IReadOnlyList<StatusProblem> Problems(ReportingProcess process)
    {
        lock (_gate)
        {
            ForgetOldContacts();
            if (_contacts.Count == 0)
            {
                return [];
            }

            var who = $"{(process.IsRouter ? "Router" : "Node")} {process.Id}";
            var text = $"{who} is in contact with another cluster, at {string.Join(", ", _contacts.Keys)}. "
                + "The two clusters exchange no data, and clients may be writing to both. Choose the one to keep. "
                + "Stop the other one's nodes, start them with empty data directories and --join, and restart its routers "
                + "(docs/operate/troubleshoot.md).";
            return [new StatusProblem(StatusProblem.Warning, text) { Kind = StatusKinds.OtherCluster, Node = process.Id.Value }];
        }
    }

    /// <summary>The lines of <paramref name="flags"/> that <paramref name="others"/> lacks, as on a command line.</summary>
    public static string FlagsOnlyIn(string? flags, string? others) =>
        string.Join(' ', (flags?.Split('\n') ?? []).Except(others?.Split('\n') ?? [], StringComparer.Ordinal));

    // Only the operator knows which of the two clusters is the one to keep.
    private static string Advice(Hello remote, Hello self)
    {
        const string Cause = "the two were bootstrapped separately, and never exchange data";
        if (remote.IsRouter || self.IsRouter)
        {
            return $"{Cause}. A router serves another cluster only after a restart";
        }

        var theirs = FlagsOnlyIn(remote.FirstFlags, self.FirstFlags);
        var flags = theirs.Length == 0
            ? ""
            : $". Node {remote.Node} began with {theirs}, node {self.Node} with {FlagsOnlyIn(self.FirstFlags, remote.FirstFlags)}";
        return $"{Cause}{flags}. If {remote.Node} lost its data directory, start it with an empty one and --join {self.Rpc}; "
            + $"if {self.Node} did, start that with --join {remote.Rpc}";
    }

    private OtherClusterException Refuse(Hello remote, Hello self, string difference)
    {
        NoteContact(remote.Rpc ?? remote.Http ?? remote.Node.Value);
        return new OtherClusterException($"{difference}: {Advice(remote, self)}");
    }

    private void ForgetOldContacts()
    {
        foreach (var (address, _) in _contacts.Where(contact => IsObsolete(contact.Value)).ToList())
        {
            _contacts.Remove(address);
        }
    }

    private bool IsObsolete(Contact contact) => NodeClock.Now.MsSince(contact.At) >= ReportMs || IsKnown(contact.UnlessKnown);

    private bool IsKnown(NodeId node) => !node.IsNone && !DirectoryOf(node).IsNone;

    private sealed record Contact(Instant At, NodeId UnlessKnown);
}
