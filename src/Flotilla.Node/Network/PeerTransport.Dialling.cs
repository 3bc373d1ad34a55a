using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Network;

/// <summary>Connects to peers, and finds those that have moved.</summary>
/// <remarks>
/// The dialler uses the address that a peer last announced. While some node does not answer, the addresses from this start's flags are
/// tried too, and the handshake tells which node is there. So nodes find each other after all of them have moved. A wrong address only
/// costs an attempt.
/// </remarks>
internal sealed partial class PeerTransport
{
    private const int ForgottenPauseMs = 60_000;

    private volatile string? _refusal;

    /// <summary>Whether nobody expects a node back. It is dialled only once a minute then. If it does return, it dials itself.</summary>
    public Func<NodeId, bool> IsForgotten { get; set; } = static _ => false;

    /// <summary>The reason that another node gave for refusing this process; null while any stream is open.</summary>
    public string? Refusal => Links.Any(static link => link.Session is not null) ? null : _refusal;

    private async Task DialAsync(PeerLink link, Hello self)
    {
        var isMyPart = self.IsRouter || self.Node.CompareTo(link.Peer) < 0;
        var pauseMs = 0;
        while (await PauseAsync(pauseMs))
        {
            if (link.Session is { } stands)
            {
                // The other side has connected.
                await stands.Ended.Until(_stop.Token).Quietly();
                pauseMs = isMyPart ? _options.MinBackoffMs : _options.DialInsteadMs;
                continue;
            }

            pauseMs = IsForgotten(link.Peer) ? ForgottenPauseMs : Math.Clamp(pauseMs * 2, _options.MinBackoffMs, _options.MaxBackoffMs);
            var (started, isNewDoubt) = (NodeClock.Now, false);
            try
            {
                var address = link.Address ?? throw new FormatException("its RPC address is not known yet");
                if (IsTaken(link.Occupant))
                {
                    Report(link, Presence.Doubtful);
                }
                else
                {
                    await RunAsync(link, await OpenAsync(link, address, self));
                }
            }
            catch (Exception e)
            {
                // Retry after any exception, because without a dialler this peer would stay unreachable forever.
                _refusal = e is HandshakeException ? e.Message : _refusal;
                var before = link.Presence;
                Report(link, DialFailures.PresenceAfter(e));
                isNewDoubt = before != Presence.Doubtful && link.Presence == Presence.Doubtful;
                if (!_stop.IsCancellationRequested && link.Session is null && link.Complain(e.Message))
                {
                    _log.CannotReachPeer(link.Peer, link.Address ?? "?", e.Message.TrimEnd('.'));
                }
            }

            if (isNewDoubt)
            {
                // Replicas give up on a doubtful witness before the longest backoff ends. One broken connection must not cause that.
                pauseMs = _options.MinBackoffMs;
            }
            else if (NodeClock.Now.MsSince(started) > 1000)
            {
                pauseMs = isMyPart ? _options.MinBackoffMs : _options.DialInsteadMs;
            }
        }
    }

    /// <summary>Finds the node at an address from the flags. It runs while some node can't be reached at its known address.</summary>
    private async Task SearchAsync(PeerContact contact, Hello self)
    {
        var occupant = default(NodeId);
        var complaint = default(string);
        for (var pauseMs = _options.SearchAfterMs; await PauseAsync(pauseMs); pauseMs = Math.Min(pauseMs * 2, _options.MaxBackoffMs))
        {
            var nodes = Links.Where(static link => !link.IsRouter).ToList();
            var isAnybodyMissing = nodes.Count == 0 || nodes.Exists(static link => link.Session is null);
            if (!isAnybodyMissing || IsTaken(occupant) || nodes.Exists(link => link.Address == contact.Address))
            {
                continue; // No node is missing, or the node at this address is known, or another task tries the address.
            }

            try
            {
                var address = await contact.RpcAsync(Credentials);
                var session = await OpenAsync(address, self);
                occupant = session.Remote.Node;
                _log.FoundPeer(occupant, contact.Address);
                Welcome(session, address);
            }
            catch (Exception e)
            {
                if (!_stop.IsCancellationRequested && complaint != e.Message)
                {
                    complaint = e.Message;
                    _log.NobodyFound(contact.Address, e.Message);
                }
            }
        }
    }

    /// <summary>The node at an address is already connected, so no other node can be there.</summary>
    private bool IsTaken(NodeId occupant) => LinkOf(occupant)?.Session is not null;

    /// <summary>Returns false if the transport is stopping.</summary>
    private async Task<bool> PauseAsync(int ms)
    {
        var stopped = new AsyncSignal();
        await using var stopping = _stop.Token.UnsafeRegister(_ => stopped.Set(), null);
        await Wheel.PauseAsync(TimeSpan.FromMilliseconds(ms), stopped);
        return !_stop.IsCancellationRequested;
    }

    /// <summary>
    /// Opens a stream to a peer. If another node of the cluster answers there, it has replaced the peer, and the stream is used for it.
    /// </summary>
    private async Task<PeerSession> OpenAsync(PeerLink link, string address, Hello self)
    {
        var session = await OpenAsync(address, self);
        if (session.Remote.Node == link.Peer)
        {
            return session;
        }

        link.Occupant = session.Remote.Node;
        Welcome(session, address);
        throw new HandshakeException(
            $"node {session.Remote.Node} answers there, not node {link.Peer}: check the addresses in --initial-cluster or --join");
    }

    /// <summary>Opens a stream to the process at an address, unless an earlier process of its data directory may run.</summary>
    private async Task<PeerSession> OpenAsync(string address, Hello self)
    {
        var session = await ShakeHandsAsync(address, self);
        try
        {
            return await FindTwinAsync(session.Remote) is { } twin
                ? throw new HandshakeException($"a copy of node {twin.Node} answers there, and the first process runs at {twin.Rpc}")
                : session;
        }
        catch
        {
            await DropAsync(session);
            throw;
        }
    }

    private async Task<PeerSession> ShakeHandsAsync(string address, Hello self)
    {
        ThrowIfPartitioned();
        using var channel = new RpcChannel(
            HostPort.Parse(address),
            new RpcChannelOptions { Credentials = Credentials, Loops = _options.Loops });
        var stream = await channel.OpenDuplexAsync(PeerCodec.StreamPath, _options.OpenTimeout, _stop.Token);
        try
        {
            using var limit = new TimeLimit(_options.OpenTimeout, Machine.Current, _stop.Token);
            var remote = await Handshake.DialAsync(stream, self, Guard, limit.Token);
            if ((RefusalOfRelease(remote) ?? Handshake.Impostor(remote, stream.Security)) is { } reason)
            {
                throw new HandshakeException(reason);
            }

            return new PeerSession(stream, remote, self.ClusterId, _options.MaxQueueBytes, _events, OnForward)
            {
                IsPreferred = self.Node.CompareTo(remote.Node) < 0,
            };
        }
        catch (Exception e)
        {
            await stream.DisposeAsync();
            if (e is SecondProcessException)
            {
                _events.OnSecond(e.Message);
            }

            throw;
        }
    }

    /// <summary>Runs a stream to a node that answered while the dialler was searching for another one.</summary>
    private void Welcome(PeerSession session, string address)
    {
        var link = LinkTo(session.Remote.Node, isRouter: false);
        link.Address = address;
        Own(Machine.Current.Pool.Run(async () =>
        {
            try
            {
                await RunAsync(link, session);
            }
            catch (HandshakeException e)
            {
                _log.CannotReachPeer(link.Peer, address, e.Message);
            }
        }));
        Connect(link.Peer, address);
    }
}
