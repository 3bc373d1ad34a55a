using Flotilla.Contracts;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>
/// Opens the connections to other nodes and reopens them when they break, finds nodes whose address has changed, and checks whether a
/// peer's process runs. Thread-safe.
/// <para>A stream is the one long-lived connection between two processes (<see cref="PeerSession"/>). A link (<see cref="PeerLink"/>) is
/// what this process knows about a peer, with or without a stream. Either side may dial. A peer is doubtful if a failed attempt does not
/// show whether its process runs, as when a proxy accepts the connection and then closes it.</para>
/// </summary>
/// <remarks>
/// The dialler uses the address that a peer last announced. While some node does not answer, the addresses from this start's flags are
/// tried too, and the handshake tells which node is there. So nodes find each other after all of them have moved. A wrong address only
/// costs an attempt.
/// </remarks>
internal sealed class Dialler(TransportContext context, StreamRunner streams, PortProbe ports)
{
    private const int ForgottenPauseMs = 60_000;
    private const int DoubtfulAttempts = 3;
    private const int BackoffResetMs = 1000;

    private volatile string? _refusal;
    private ulong _lastConnectionNumber;

    /// <summary>Whether nobody expects a node back. It is dialled only once a minute then. If it does return, it dials itself.</summary>
    public Func<NodeId, bool> IsForgotten { get; set; } = static _ => false;

    /// <summary>The reason that another node gave for refusing this process; null while any stream is open.</summary>
    public string? Refusal => context.Links.All.Any(static link => link.Session is not null) ? null : _refusal;

    /// <summary>
    /// Connects to a peer, and keeps a stream open until the transport stops. A new address replaces the old one. It does nothing
    /// before the transport has started.
    /// </summary>
    public void Connect(NodeId peer, string? address)
    {
        if (!context.Self.IsCompletedSuccessfully)
        {
            return;
        }

        var self = context.Self.Result;
        if (peer == self.Node || IsDialledAt(peer, address))
        {
            return;
        }

        var link = context.Links.GetOrAdd(peer, isRouter: false);
        link.Address = address ?? link.Address;
        if (!link.IsRouter && link.BeginDialling())
        {
            context.Own(Machine.Current.Pool.Run(() => DialAsync(link, self)));
            context.Own(self.IsRouter ? Task.CompletedTask : ports.ProbeAsync(link));
        }
    }

    /// <summary>
    /// Whether a process of a node runs and could answer, although it may be starting, overloaded or frozen. False if its machine refuses
    /// the connection or is silent, or if another process answers there.
    /// </summary>
    public async Task<bool> MayRunAsync(NodeId node)
    {
        if (context.Links.Find(node) is not { } link)
        {
            return false;
        }

        if (link.Session is not null)
        {
            return true;
        }

        var isAtAddress = link.Address is { } address && await MayRunAtAsync(node, address, hello => hello.Node == node);
        return isAtAddress || link.Session is not null; // The node may have connected during the probe.
    }

    /// <summary>
    /// Guards against two processes that run on copies of one data directory (<see cref="ProcessName"/>). A new process may connect only
    /// once the earlier one is gone. Returns the earlier process, the twin, if it still answers, and null if there is none.
    /// </summary>
    /// <exception cref="NotYetException">The earlier process is neither gone, nor does it answer.</exception>
    public async Task<Hello?> FindTwinAsync(Hello remote)
    {
        if (remote.IsRouter || context.Links.Find(remote.Node) is not { Last: { } earlier } link)
        {
            return null;
        }

        var mayBeCopy = earlier.Name.Judge(remote.Name) == Newcomer.CheckTheOther;
        if (!mayBeCopy)
        {
            return null;
        }

        // If the earlier process still has a stream, ping it there.
        if (link.Session is { } openStream && openStream.Remote.Name == earlier.Name)
        {
            if (await openStream.AnswersAsync(context.Options.ResponseTimeout))
            {
                return earlier;
            }

            if (!openStream.Ended.IsCompleted)
            {
                throw NotYet();
            }
        }

        // Without a stream, probe the earlier process at its address. If the new process has the same address, the earlier one is gone,
        // because two processes can't listen at one address.
        if (earlier.Rpc is not { } address || address == remote.Rpc)
        {
            return null;
        }

        var mayStillRun = await MayRunAtAsync(earlier.Node, address, hello => hello.Name == earlier.Name);
        return mayStillRun ? throw NotYet() : null;

        NotYetException NotYet() => new(
            $"an earlier process of node {remote.Node} may still run at {earlier.Rpc}, with the same data directory. "
            + "The new one is let in once that one is gone: stop it if it hangs");
    }

    // A null address matches any.
    private bool IsDialledAt(NodeId peer, string? address) =>
        context.Links.Find(peer) is { IsDialled: true } link && (address is null || link.Address == address);

    // Keeps a stream to the peer open, with exponential backoff. Both nodes of a pair run this loop. After a stream has ended, the one with
    // the lower name redials first, and the other waits longer, so that they rarely dial at once. A router always redials first.
    private async Task DialAsync(PeerLink link, Hello self)
    {
        var redialsFirst = self.IsRouter || self.Node.CompareTo(link.Peer) < 0;
        var pauseMs = 0;
        var pauseAfterStreamMs = 0; // Grows only with streams that end quickly, and not while the peer is down.
        while (await PauseAsync(pauseMs))
        {
            if (link.Session is { } openStream)
            {
                // The other side has connected, so wait until that stream ends.
                await openStream.Ended.Until(context.Stopping).Quietly();
                pauseMs = redialsFirst ? context.Options.MinBackoffMs : context.Options.DialInsteadMs;
                continue;
            }

            pauseMs = IsForgotten(link.Peer) ? ForgottenPauseMs : Doubled(pauseMs);
            var started = NodeClock.Now;
            var isNewDoubt = false;
            try
            {
                var address = link.Address ?? throw new FormatException("its RPC address is not known yet");
                if (IsConnected(link.Occupant))
                {
                    // Another node is connected from this address, so dialling it would not reach the peer.
                    ports.Report(link, Presence.Doubtful);
                }
                else
                {
                    var stream = await OpenToPeerAsync(link, address, self);
                    pauseAfterStreamMs = Doubled(pauseAfterStreamMs);
                    pauseMs = IsForgotten(link.Peer) ? ForgottenPauseMs : pauseAfterStreamMs;
                    await streams.RunAsync(link, stream);
                }
            }
            catch (Exception e)
            {
                // Retry after any exception, because without a dialler this peer would stay unreachable forever.
                _refusal = e is HandshakeException ? e.Message : _refusal;
                var before = link.Presence;
                ports.Report(link, DialFailures.PresenceAfter(e));
                isNewDoubt = before != Presence.Doubtful && link.Presence == Presence.Doubtful;
                if (!context.Stopping.IsCancellationRequested && link.Session is null && link.Complain(e.Message))
                {
                    context.Log.CannotReachPeer(link.Peer, link.Address ?? "?", e.Message.TrimEnd('.'));
                }
            }

            if (isNewDoubt)
            {
                // Retry soon. Replicas wait only briefly for the answer of a doubtful peer, for less than the longest backoff. One broken
                // connection must not make them give up on that peer.
                pauseMs = context.Options.MinBackoffMs;
            }
            else if (NodeClock.Now.MsSince(started) > BackoffResetMs)
            {
                // The stream has lasted for a while, or the attempt itself took long, so the backoff starts again.
                pauseMs = redialsFirst ? context.Options.MinBackoffMs : context.Options.DialInsteadMs;
                pauseAfterStreamMs = 0;
            }
        }

        int Doubled(int ms) => Math.Clamp(ms * 2, context.Options.MinBackoffMs, context.Options.MaxBackoffMs);
    }

    /// <summary>Finds the node at an address from the flags. It runs while some node can't be reached at its known address.</summary>
    public async Task SearchAsync(PeerContact contact, Hello self)
    {
        var occupant = default(NodeId);
        var complaint = default(string);
        var options = context.Options;
        for (var pauseMs = options.SearchAfterMs; await PauseAsync(pauseMs); pauseMs = Math.Min(pauseMs * 2, options.MaxBackoffMs))
        {
            var nodes = context.Links.All.Where(static link => !link.IsRouter).ToList();
            var isAnybodyMissing = nodes.Count == 0 || nodes.Exists(static link => link.Session is null);
            if (!isAnybodyMissing || IsConnected(occupant) || nodes.Exists(link => link.Address == contact.Address))
            {
                continue; // No node is missing, or the node at this address is known, or another task tries the address.
            }

            try
            {
                var address = await contact.RpcAsync(context.Credentials);
                var session = await OpenAsync(address, self);
                occupant = session.Remote.Node;
                context.Log.FoundPeer(occupant, contact.Address);
                AdoptStream(session, address);
            }
            catch (Exception e)
            {
                if (!context.Stopping.IsCancellationRequested && complaint != e.Message)
                {
                    complaint = e.Message;
                    context.Log.NobodyFound(contact.Address, e.Message);
                }
            }
        }
    }

    /// <summary>Whether the node that was last found at an address has an open stream. No other node can then be at that address.</summary>
    private bool IsConnected(NodeId occupant) => context.Links.Find(occupant)?.Session is not null;

    /// <summary>Returns false if the transport is stopping.</summary>
    private async Task<bool> PauseAsync(int ms)
    {
        var stopped = new AsyncSignal();
        await using var stopping = context.Stopping.UnsafeRegister(_ => stopped.Set(), null);
        await Wheel.PauseAsync(TimeSpan.FromMilliseconds(ms), stopped);
        return !context.Stopping.IsCancellationRequested;
    }

    /// <summary>
    /// Opens a stream to a peer. If another node of the cluster answers there, it has replaced the peer, and the stream is used for it.
    /// </summary>
    private async Task<PeerSession> OpenToPeerAsync(PeerLink link, string address, Hello self)
    {
        var session = await OpenAsync(address, self);
        if (session.Remote.Node == link.Peer)
        {
            return session;
        }

        link.Occupant = session.Remote.Node;
        AdoptStream(session, address);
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
            await StreamRunner.DropAsync(session);
            throw;
        }
    }

    /// <summary>Opens the main stream, and then the loop streams that both sides can serve.</summary>
    private async Task<PeerSession> ShakeHandsAsync(string address, Hello self)
    {
        if (self.MaxStreams > 1)
        {
            self = self with { ConnectionNumber = Interlocked.Increment(ref _lastConnectionNumber) };
        }

        var (main, remote) = await OpenStreamAsync(address, self);
        var numbers = Enumerable.Range(1, StreamRunner.LoopStreamCount(self, remote));
        var openings = numbers.Select(number => OpenStreamAsync(address, self with { StreamNumber = number })).ToList();
        try
        {
            var opened = await Task.WhenAll(openings);
            return streams.NewSession(main, Array.ConvertAll(opened, static each => each.Stream), self, remote, isDialledHere: true);
        }
        catch
        {
            main.Abort();
            openings.FindAll(static opening => opening.IsCompletedSuccessfully).ForEach(static opening => opening.Result.Stream.Abort());
            throw;
        }
    }

    private async Task<(RpcDuplex Stream, Hello Remote)> OpenStreamAsync(string address, Hello self)
    {
        context.ThrowIfPartitioned();
        using var channel = new RpcChannel(
            HostPort.Parse(address),
            new RpcChannelOptions { Credentials = context.Credentials, Loops = context.Options.Loops });
        var stream = await channel.OpenDuplexAsync(PeerCodec.StreamPath, context.Options.OpenTimeout, context.Stopping);
        try
        {
            using var limit = new TimeLimit(context.Options.OpenTimeout, Machine.Current, context.Stopping);
            var remote = await Handshake.DialAsync(stream, self, context.Guard, limit.Token);
            if ((context.RefusalOfRelease(remote) ?? Handshake.Impostor(remote, stream.Security)) is { } reason)
            {
                throw new HandshakeException(reason);
            }

            return (stream, remote);
        }
        catch (Exception e)
        {
            await stream.DisposeAsync();
            if (e is SecondProcessException)
            {
                context.Events.OnSecond(e.Message);
            }

            throw;
        }
    }

    /// <summary>Runs a stream to a node that answered while the dialler was searching for another one.</summary>
    private void AdoptStream(PeerSession session, string address)
    {
        var link = context.Links.GetOrAdd(session.Remote.Node, isRouter: false);
        link.Address = address;
        context.Own(Machine.Current.Pool.Run(async () =>
        {
            try
            {
                await streams.RunAsync(link, session);
            }
            catch (HandshakeException e)
            {
                context.Log.CannotReachPeer(link.Peer, address, e.Message);
            }
        }));
        Connect(link.Peer, address);
    }

    // Whether the expected process may be running at an address. If the port accepts a connection, a handshake tells who is there. A
    // handshake that gets no answer in time counts as true, because the process may be frozen or overloaded.
    private async Task<bool> MayRunAtAsync(NodeId node, string address, Func<Hello, bool> isExpected)
    {
        var isOtherNodeThere = context.Links.All.Any(other => other.Peer != node && other.Session?.Remote.Rpc == address);
        if (isOtherNodeThere || await ports.ConnectAsync(address) != Presence.Present)
        {
            return false;
        }

        var identifying = IdentifyAsync();
        context.Own(identifying);
        await ((Task)identifying).Within(context.Options.ResponseTimeout).Quietly();
        return !identifying.IsCompleted || await identifying;

        // Tries the handshake several times. A proxy without a process behind it closes every connection, whereas a process that resumes
        // after a pause may close only one.
        async Task<bool> IdentifyAsync()
        {
            // Only a doubtful failure is retried. A timeout (presence null) counts as a process that may run.
            for (var attempt = 1; ; attempt++)
            {
                try
                {
                    var session = await ShakeHandsAsync(address, await context.Self);
                    if (isExpected(session.Remote))
                    {
                        AdoptStream(session, address);
                        return true;
                    }

                    await StreamRunner.DropAsync(session);
                    return false;
                }
                catch (Exception e)
                {
                    var presence = DialFailures.PresenceAfter(e);
                    var mayRetry = presence == Presence.Doubtful && attempt < DoubtfulAttempts;
                    if (!mayRetry || !await PauseAsync(context.Options.MinBackoffMs))
                    {
                        return presence is Presence.Present or null;
                    }
                }
            }
        }
    }
}
