using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Network;

/// <summary>
/// The network between the processes of a cluster. It keeps one long-lived connection, called a stream, between each pair of processes.
/// Nodes with several event loops add a stream for each further loop (<see cref="PeerSession.LoopStreams"/>).
/// <para>A process connects at once to each node that it learns of. When a stream ends, the node with the lower id connects again, and the
/// other one only if no stream comes. Routers always connect themselves. Any process of this cluster is accepted. Messages of replicas are
/// dropped if the peer has no stream. Thread-safe.</para>
/// </summary>
internal sealed class PeerTransport : IAsyncDisposable
{
    private readonly CancellationTokenSource _stop = new();
    private readonly TransportContext _context;
    private readonly StreamMonitor _monitor;
    private readonly Dialler _dialler;
    private readonly StreamAcceptor _acceptor;

    /// <summary>Builds the transport. No stream opens before <see cref="Start"/>.</summary>
    public PeerTransport(TransportOptions options, ILogger log)
    {
        _context = new TransportContext(options, log, _stop.Token);
        _monitor = new StreamMonitor(_context);
        var ports = new PortProbe(_context);
        var streams = new StreamRunner(_context, _monitor, ports);
        _dialler = new Dialler(_context, streams, ports);
        _acceptor = new StreamAcceptor(_context, streams, _dialler);
    }

    /// <inheritdoc cref="PeerLinks.All"/>
    public IEnumerable<PeerLink> Links => _context.Links.All;

    /// <inheritdoc cref="TransportContext.Credentials"/>
    public Credentials? Credentials => _context.Credentials;

    /// <inheritdoc cref="TransportContext.Guard"/>
    public ClusterGuard Guard => _context.Guard;

    /// <inheritdoc cref="Dialler.IsForgotten"/>
    public Func<NodeId, bool> IsForgotten { get => _dialler.IsForgotten; set => _dialler.IsForgotten = value; }

    /// <inheritdoc cref="StreamMonitor.IsOnlyRemoved"/>
    public Func<ConnectionSecurity, bool> IsOnlyRemoved { get => _monitor.IsOnlyRemoved; set => _monitor.IsOnlyRemoved = value; }

    /// <inheritdoc cref="Dialler.Refusal"/>
    public string? Refusal => _dialler.Refusal;

    /// <summary>The approximate bytes that wait to be sent.</summary>
    public long QueuedBytes => Links.SelectMany(static link => link.Streams).Sum(static stream => stream.QueuedBytes);

    /// <summary>Starts serving and checking streams, unless the transport has already started.</summary>
    /// <param name="self">This process's Hello.</param>
    /// <param name="events">Receives everything that arrives.</param>
    /// <param name="obstacles">Receives the failures of checks.</param>
    /// <param name="fatal">Terminates the process after a bug; null to retry instead.</param>
    public void Start(Hello self, IPeerEvents events, Obstacles obstacles, Action<Exception>? fatal)
    {
        if (!_context.TryStart(self, events))
        {
            return;
        }

        _monitor.Start(obstacles, fatal);
        foreach (var contact in _context.Options.Contacts)
        {
            _context.Own(Machine.Current.Pool.Run(() => _dialler.SearchAsync(contact, self)));
        }
    }

    /// <inheritdoc cref="Dialler.Connect"/>
    public void Connect(NodeId peer, string? address) => _dialler.Connect(peer, address);

    /// <inheritdoc cref="StreamAcceptor.AcceptAsync"/>
    public Task<RpcStatus> AcceptAsync(RpcDuplex stream) => _acceptor.AcceptAsync(stream);

    /// <inheritdoc cref="Dialler.MayRunAsync"/>
    public Task<bool> MayRunAsync(NodeId node) => _dialler.MayRunAsync(node);

    /// <inheritdoc cref="PeerLinks.Find"/>
    public PeerLink? LinkOf(NodeId peer) => _context.Links.Find(peer);

    /// <summary>The stream to a peer for the messages and requests of a shard; null if the peer is not connected.</summary>
    public PeerSession? StreamOf(NodeId peer, ShardId shard) => LinkOf(peer)?.Session?.StreamOf(shard);

    /// <summary>
    /// Whether the peer's stream is open, and something arrived lately. A slow process may look dead, so a decision that may lose data must
    /// use <see cref="MayRunAsync"/> instead.
    /// </summary>
    public bool IsAlive(NodeId peer) => LinkOf(peer)?.Session is { } session && !session.IsSilent(_context.Options.AliveMs);

    /// <summary>The process of a peer that <see cref="IsAlive"/>; null for any other peer.</summary>
    public Hello? LivingProcess(NodeId peer) => IsAlive(peer) ? LinkOf(peer)?.Session?.Remote : null;

    /// <summary>The processes with an open stream from which something arrived lately.</summary>
    public IReadOnlyList<Hello> LivingProcesses() =>
        [.. Links.Select(link => LivingProcess(link.Peer)).OfType<Hello>()];

    /// <summary>Sends messages, usually in one frame for each peer. Any thread; never blocks.</summary>
    public void Send(List<OutboundMessage> messages)
    {
        RegisterMessage? lastEncoded = null;
        ReadOnlyMemory<byte> bytes = default;
        foreach (var message in messages)
        {
            if (StreamOf(message.To, message.Shard) is not { } session)
            {
                continue;
            }

            // A message is either for Raft, or a register message, with which the modes quorum and async replicate.
            if (message.Register is not { } register)
            {
                session.Enqueue(message.Group, message.Message!);
                continue;
            }

            if (!ReferenceEquals(register, lastEncoded))
            {
                // A request to all voters comes several times in a row, and is encoded once.
                bytes = RegisterMessageCodec.Encode(register);
                lastEncoded = register;
            }

            session.Enqueue(message.ReceiverIncarnation, new RegisterEnvelope(message.Group, bytes));
        }

        foreach (var message in messages)
        {
            StreamOf(message.To, message.Shard)?.FlushIfDirty();
        }
    }

    /// <summary>Sends a loop's heartbeat to nodes, on the open streams. Any thread; never blocks.</summary>
    public void Beat(IReadOnlyList<NodeId> to, uint loop)
    {
        foreach (var node in to)
        {
            LinkOf(node)?.Session?.StreamOfLoop((int)loop).SendHeartbeat(loop);
        }
    }

    /// <summary>A shard's format level was raised: closes the streams to processes that can't read it. New ones are refused.</summary>
    public void LevelIsRaised()
    {
        foreach (var link in Links)
        {
            if (link.Session is { } session && _context.RefusalOfRelease(session.Remote) is not null)
            {
                session.Close();
            }
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await Machine.Current.CancelAsync(_stop);
        await _monitor.DisposeAsync();
        foreach (var link in Links)
        {
            link.Session?.Close();
        }

        await _context.WaitForTasksAsync();
        _stop.Dispose();
    }
}
