using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Network;

/// <summary>
/// Keeps one stream between each pair of processes. A process connects at once to each node that it learns of. When a stream ends, the
/// node with the lower id connects again, and the other one only if no stream comes. Routers always connect themselves. Any process of
/// this cluster is accepted. Messages of replicas are dropped if the peer has no stream. Thread-safe.
/// </summary>
internal sealed partial class PeerTransport : IAsyncDisposable
{
    /// <summary>Milliseconds between checks of the streams while requests wait for answers, and while none does.</summary>
    private const int WatchMs = 50;
    private const int RestMs = 500;

    private readonly Lock _gate = new();
    private readonly TransportOptions _options;
    private IPeerEvents _events = null!; // Set before the first stream.
    private readonly ILogger _log;
    private readonly CancellationTokenSource _stop = new();
    private readonly List<Task> _tasks = [];
    private readonly PeriodicCheck _streams;
    private readonly PeriodicCheck _certificates;
    private readonly Complaints _refusals = new();
    private readonly Func<PeerSession, AwaitedReply, bool> _giveUp;
    private readonly TaskCompletionSource<Hello> _started = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Dictionary<NodeId, PeerLink> _links = [];
    private volatile bool _rests;
    private Instant _watched;

    public PeerTransport(TransportOptions options, ILogger log)
    {
        _options = options;
        _log = log;
        _giveUp = GiveUp;
        _streams = new PeriodicCheck("the check of the connections to other nodes", Watch);
        _certificates = new PeriodicCheck("the check for new certificates", Renew);
    }

    /// <summary>All links; an immutable snapshot.</summary>
    public IEnumerable<PeerLink> Links => Volatile.Read(ref _links).Values;

    /// <summary>The certificates that this process presents and trusts; null without TLS.</summary>
    public Credentials? Credentials => _options.Credentials;

    /// <summary>Refuses the processes of other clusters.</summary>
    public ClusterGuard Guard { get; } = new();

    /// <summary>The approximate bytes that wait to be sent.</summary>
    public long QueuedBytes => Links.Sum(static link => link.Session?.QueuedBytes ?? 0);

    /// <summary>Starts serving and checking streams, unless the transport has already started.</summary>
    /// <param name="self">This process's Hello.</param>
    /// <param name="events">Receives everything that arrives.</param>
    /// <param name="obstacles">Receives the failures of checks.</param>
    /// <param name="fatal">Terminates the process after a bug; null to retry instead.</param>
    public void Start(Hello self, IPeerEvents events, Obstacles obstacles, Action<Exception>? fatal)
    {
        _events = events;
        if (!_started.TrySetResult(self))
        {
            return;
        }

        _streams.Start(obstacles, fatal);
        if (Credentials is not null)
        {
            _certificates.Start(obstacles, fatal);
        }

        foreach (var contact in _options.Contacts)
        {
            Own(Machine.Current.Pool.Run(() => SearchAsync(contact, self)));
        }
    }

    /// <summary>
    /// Connects to a peer, and keeps a stream open until the transport stops. A new address replaces the old one. Only after
    /// <see cref="Start"/>.
    /// </summary>
    public void Connect(NodeId peer, string? address)
    {
        if (!_started.Task.IsCompletedSuccessfully
            || _started.Task.Result is var self && peer == self.Node
            || (LinkOf(peer) is { IsDialled: true } known && (address is null || known.Address == address)))
        {
            return; // The transport has not started, or nothing is new.
        }

        var link = LinkTo(peer, isRouter: false);
        link.Address = address ?? link.Address;
        if (!link.IsRouter && link.BeginDialling())
        {
            Own(Machine.Current.Pool.Run(() => DialAsync(link, self)));
            Own(self.IsRouter ? Task.CompletedTask : CallAsync(link));
        }
    }

    /// <summary>The link to a peer, or null.</summary>
    public PeerLink? LinkOf(NodeId peer) =>
        !peer.IsNone && Volatile.Read(ref _links).TryGetValue(peer, out var link) ? link : null;

    /// <summary>The peer's stream is open, and something arrived lately.</summary>
    public bool IsAlive(NodeId peer) => LinkOf(peer)?.Session is { } session && !session.IsSilent(_options.AliveMs);

    /// <summary>The process of a peer that <see cref="IsAlive"/>; null for any other peer.</summary>
    public Hello? LivingProcess(NodeId peer) => IsAlive(peer) ? LinkOf(peer)?.Session?.Remote : null;

    /// <summary>The processes with an open stream from which something arrived lately.</summary>
    public IReadOnlyList<Hello> LivingProcesses() =>
        [.. Links.Select(link => LivingProcess(link.Peer)).OfType<Hello>()];

    /// <summary>Sends messages, usually in one frame for each peer. Any thread; never blocks.</summary>
    public void Send(List<OutboundMessage> messages)
    {
        var links = Volatile.Read(ref _links);
        RegisterMessage? encoded = null;
        ReadOnlyMemory<byte> bytes = default;
        foreach (var message in messages)
        {
            if (!links.TryGetValue(message.To, out var link) || link.Session is not { } session)
            {
                continue;
            }

            if (message.Register is not { } register)
            {
                session.Enqueue(message.Group, message.Message!);
                continue;
            }

            if (!ReferenceEquals(register, encoded))
            {
                // A request to all voters comes several times in a row, and is encoded once.
                (encoded, bytes) = (register, RegisterMessageCodec.Encode(register));
            }

            session.Enqueue(message.ReceiverIncarnation, new RegisterEnvelope(message.Group, bytes));
        }

        foreach (var (_, link) in links)
        {
            link.Session?.FlushIfDirty();
        }
    }

    /// <summary>Sends a loop's heartbeat to nodes, on the open streams. Any thread; never blocks.</summary>
    public void Beat(IReadOnlyList<NodeId> to, uint loop)
    {
        var links = Volatile.Read(ref _links);
        foreach (var node in to)
        {
            if (links.TryGetValue(node, out var link))
            {
                link.Session?.SendHeartbeat(loop);
            }
        }
    }

    /// <summary>A shard's format level was raised: closes the streams to processes that can't read it. New ones are refused.</summary>
    public void LevelIsRaised()
    {
        foreach (var link in Links)
        {
            if (link.Session is { } session && RefusalOfRelease(session.Remote) is not null)
            {
                session.Close();
            }
        }
    }

    /// <summary>Serves a stream that another process has opened, until it ends.</summary>
    public async Task<RpcStatus> AcceptAsync(RpcDuplex stream)
    {
        Hello self;
        Hello remote;
        try
        {
            using var ends = CancellationTokenSource.CreateLinkedTokenSource(_stop.Token, stream.Closed);
            using var limit = new TimeLimit(_options.OpenTimeout, Machine.Current, ends.Token);
            self = await _started.Task.Until(limit.Token);
            remote = await Handshake.AcceptAsync(stream, self, Guard, hello => CheckAsync(self, hello, stream), limit.Token);
        }
        catch (HandshakeException e)
        {
            return Refuse(e);
        }
        catch (OperationCanceledException)
        {
            return new RpcStatus(RpcCode.DeadlineExceeded, "no Hello came in time");
        }

        var link = LinkTo(remote.Node, remote.IsRouter);
        link.Address = remote.Rpc ?? link.Address;
        try
        {
            await RunAsync(link, new PeerSession(stream, remote, self.ClusterId, _options.MaxQueueBytes, _events, OnForward)
            {
                IsPreferred = remote.Node.CompareTo(self.Node) < 0,
            });
        }
        catch (HandshakeException e)
        {
            return Refuse(e);
        }

        if (link.IsRouter && link.Session is null)
        {
            Forget(link);
        }

        return RpcStatus.Ok;

        RpcStatus Refuse(HandshakeException e)
        {
            if (e is not NotYetException { IsRoutine: true } && _refusals.IsDue(e.Message, NodeClock.Now))
            {
                _log.RefusedPeer(stream.Target, e.Message);
            }

            return e.ToStatus();
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await Machine.Current.CancelAsync(_stop);
        await _streams.DisposeAsync();
        await _certificates.DisposeAsync();
        foreach (var link in Links)
        {
            link.Session?.Close();
        }

        Task[] tasks;
        lock (_gate)
        {
            tasks = [.. _tasks];
        }

        await Task.WhenAll(tasks);
        _stop.Dispose();
    }

    /// <exception cref="HandshakeException">The other process is refused.</exception>
    private async Task CheckAsync(Hello self, Hello remote, RpcDuplex stream)
    {
        ThrowIfPartitioned();
        if (Handshake.Impostor(remote, stream.Security) is { } wrong)
        {
            throw new ImpostorException(wrong);
        }

        if (remote.Node == self.Node)
        {
            throw self.Name.Judge(remote.Name) == Newcomer.CheckTheOther
                ? IsSecond(self)
                : new HandshakeException($"it calls itself {remote.Node}, which is this node's own id: two processes may not share one");
        }

        if (RefusalOf(remote) is { } reason)
        {
            throw new HandshakeException(reason);
        }

        // The other node has dialled although that is this node's role, and a stream is already open. Replacing that stream would abort its
        // requests. A restarted process, however, needs a new stream.
        if (!remote.IsRouter && self.Node.CompareTo(remote.Node) < 0 && LinkOf(remote.Node)?.Session is { } stands
            && stands.Remote.Name == remote.Name && stands.Remote.BootNumber == remote.BootNumber)
        {
            throw new NotYetException($"a stream with node {remote.Node} is already open") { IsRoutine = true };
        }

        if (await FindTwinAsync(remote) is { } twin)
        {
            throw IsSecond(twin);
        }

        HandshakeException IsSecond(Hello first) => new SecondProcessException(
            $"two processes run node {remote.Node} from copies of one data directory ({remote.Incarnation.Value:x16}): "
            + $"one answers at {first.Rpc}, the other one, which came second, says that it is at {remote.Rpc} "
            + $"(it called from {stream.Target}). The second one stops. If it is the one to keep, stop the other one first; "
            + $"to make it a separate node, start it with an empty data directory, another --node-id and --join {self.Rpc}");
    }

    /// <exception cref="HandshakeException">The lab has partitioned this process from all others.</exception>
    private void ThrowIfPartitioned()
    {
        if (_options.IsPartitioned())
        {
            throw new HandshakeException("this process is partitioned from all others, for a test");
        }
    }

    private string? RefusalOfRelease(Hello remote) => remote.Release.RefusalAt(_events.Level) is { } refusal
        ? $"{(remote.IsRouter ? "router" : "node")} {remote.Node} {refusal}"
        : null;

    private string? RefusalOf(Hello remote)
    {
        if (RefusalOfRelease(remote) is { } reason)
        {
            return reason;
        }

        if (remote.IsRouter && _events.IsNode(remote.Node))
        {
            return $"it is a router and calls itself {remote.Node}, which is a node of this cluster: "
                + "its streams would take the place of that node's";
        }

        return LinkOf(remote.Node)?.Refusal(remote);
    }

    private PeerLink LinkTo(NodeId peer, bool isRouter)
    {
        lock (_gate)
        {
            if (!_links.TryGetValue(peer, out var link))
            {
                link = new PeerLink(peer, isRouter);
                Volatile.Write(ref _links, new Dictionary<NodeId, PeerLink>(_links) { [peer] = link });
            }

            return link!;
        }
    }

    private void Forget(PeerLink link)
    {
        lock (_gate)
        {
            var links = new Dictionary<NodeId, PeerLink>(_links);
            links.Remove(link.Peer);
            Volatile.Write(ref _links, links);
        }
    }

    /// <summary>Stores a task until it ends, so that stopping waits for it.</summary>
    private void Own(Task task)
    {
        lock (_gate)
        {
            _tasks.RemoveAll(static t => t.IsCompleted);
            _tasks.Add(task);
        }
    }

    /// <summary>Runs a session until it ends, then finds out whether the peer's process is gone.</summary>
    /// <exception cref="HandshakeException">Meanwhile another process has connected under the peer's name.</exception>
    private async Task RunAsync(PeerLink link, PeerSession session)
    {
        await Task.Yield(); // The Hello has arrived on a loop, and the greeting waits for locks.
        var isInstalled = false;
        try
        {
            isInstalled = link.TryInstall(session);
        }
        finally
        {
            if (!isInstalled)
            {
                await DropAsync(session);
            }
        }

        if (!isInstalled)
        {
            return;
        }

        if (!link.IsRouter && !(await _started.Task).IsRouter)
        {
            // Before the first message of this stream is read.
            link.Report(Presence.Present, _events);
            CallAgain();
        }

        link.ForgetComplaints();
        link.Shown = Credentials?.Set.Thumbprint;
        _log.PeerUp(link.Peer, session.Remote.BootNumber);
        _events.OnUp(session);
        // The level may have been raised since the handshake.
        if (_stop.IsCancellationRequested || RefusalOfRelease(session.Remote) is not null)
        {
            session.Close();
        }

        var cause = await session.RunAsync();
        var last = link.Remove(session);
        _events.OnDown(session);
        if (last && !_stop.IsCancellationRequested)
        {
            _log.PeerDown(link.Peer, cause?.Message.TrimEnd('.') ?? "the other side closed it");
            if (!link.IsRouter)
            {
                Own(ProbeAsync(link));
            }
        }
    }

    private static async Task DropAsync(PeerSession session)
    {
        session.Close();
        await session.RunAsync();
    }

    /// <summary>
    /// Detects that a peer's process is gone, so that its shards can elect a new leader at once. The kernel closes the sockets of a
    /// dying process one after the other, and the listener may close last. So this makes a few probes in quick succession.
    /// </summary>
    private async Task ProbeAsync(PeerLink link)
    {
        try
        {
            for (var pauseMs = 1; pauseMs <= 64; pauseMs *= 4)
            {
                if (link.Session is not null)
                {
                    return;
                }

                if (await TcpProbe.IsRefusedAsync(link.Address, _stop.Token))
                {
                    _log.PeerGone(link.Peer);
                    _events.OnGone(link.Peer);
                    Report(link, Presence.Absent);
                    return;
                }

                await Machine.Current.Delay(pauseMs, _stop.Token);
            }
        }
        catch (OperationCanceledException)
        {
            // The transport is stopping, so the result is not needed.
        }
    }
}
