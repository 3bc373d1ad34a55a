using Flotilla.Contracts;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>Decides whether a process that has dialled this one may connect, and serves its connection (stream). Thread-safe.</summary>
internal sealed class StreamAcceptor(TransportContext context, StreamRunner streams, Dialler dialler)
{
    private readonly Complaints _refusals = new();
    private readonly ExpectedStreams _expected = new();

    /// <summary>Serves a stream that another process has opened, until it ends.</summary>
    public async Task<RpcStatus> AcceptAsync(RpcDuplex stream)
    {
        try
        {
            using var ends = CancellationTokenSource.CreateLinkedTokenSource(context.Stopping, stream.Closed);
            using var limit = new TimeLimit(context.Options.OpenTimeout, Machine.Current, ends.Token);
            var self = await context.Self.Until(limit.Token);
            var remote = await Handshake.ReceiveAsync(stream, limit.Token);
            context.Guard.Check(remote, self);
            context.ThrowIfPartitioned();
            if (Handshake.Impostor(remote, stream.Security) is { } wrong)
            {
                throw new ImpostorException(wrong);
            }

            await (remote.StreamNumber == 0
                ? ServeMainStreamAsync(stream, self, remote, limit.Token)
                : ServeLoopStreamAsync(stream, self, remote, limit.Token));
            return RpcStatus.Ok;
        }
        catch (HandshakeException e)
        {
            if (e is not NotYetException { IsRoutine: true } && _refusals.IsDue(e.Message, NodeClock.Now))
            {
                context.Log.RefusedPeer(stream.Target, e.Message);
            }

            return e.ToStatus();
        }
        catch (OperationCanceledException)
        {
            return new RpcStatus(RpcCode.DeadlineExceeded, "no Hello came in time");
        }
    }

    private async Task ServeMainStreamAsync(RpcDuplex stream, Hello self, Hello remote, CancellationToken endsHandshake)
    {
        await CheckAsync(self, remote, stream);

        // The other side opens its loop streams as soon as it has read this side's Hello.
        using var expected = _expected.Expect(remote, StreamRunner.LoopStreamCount(self, remote));
        await Handshake.SendHelloAsync(stream, self, context.Guard, endsHandshake);
        var loopStreams = await expected.WhenCompleteAsync().Until(endsHandshake);

        var link = context.Links.GetOrAdd(remote.Node, remote.IsRouter);
        link.Address = remote.Rpc ?? link.Address;
        await streams.RunAsync(link, streams.NewSession(stream, loopStreams, self, remote, isDialledHere: false));
        if (link.IsRouter && link.Session is null)
        {
            context.Links.Remove(link);
        }
    }

    private async Task ServeLoopStreamAsync(RpcDuplex stream, Hello self, Hello remote, CancellationToken endsHandshake)
    {
        var group = _expected.GroupOf(remote);
        await Handshake.SendHelloAsync(stream, self, context.Guard, endsHandshake);
        await group.ServeAsync(remote.StreamNumber, stream);
    }

    /// <exception cref="HandshakeException">The other process is refused.</exception>
    private async Task CheckAsync(Hello self, Hello remote, RpcDuplex stream)
    {
        if (remote.Node == self.Node)
        {
            // A process with this node's name runs either on a copy of this data directory, or with a wrong --node-id.
            throw self.Name.Judge(remote.Name) == Newcomer.CheckTheOther
                ? SecondProcessRefusal(self)
                : new HandshakeException($"it calls itself {remote.Node}, which is this node's own id: two processes may not share one");
        }

        if (RefusalOf(remote) is { } reason)
        {
            throw new HandshakeException(reason);
        }

        // Of two nodes, the one with the lower id should dial. If the other one dials although it has a stream already, refuse: replacing
        // that stream would abort its requests.
        var shouldDialHere = !remote.IsRouter && self.Node.CompareTo(remote.Node) < 0;
        if (shouldDialHere && HasStreamTo(remote))
        {
            throw new NotYetException($"a stream with node {remote.Node} is already open") { IsRoutine = true };
        }

        if (await dialler.FindTwinAsync(remote) is { } twin)
        {
            throw SecondProcessRefusal(twin);
        }

        HandshakeException SecondProcessRefusal(Hello first) => new SecondProcessException(
            $"two processes run node {remote.Node} from copies of one data directory ({remote.Incarnation.Value:x16}): "
            + $"one answers at {first.Rpc}, the other one, which came second, says that it is at {remote.Rpc} "
            + $"(it called from {stream.Target}). The second one stops. If it is the one to keep, stop the other one first; "
            + $"to make it a separate node, start it with an empty data directory, another --node-id and --join {self.Rpc}");
    }

    // Whether a stream to this very process is open. A restarted process has another boot number, and needs a new stream.
    private bool HasStreamTo(Hello remote) =>
        context.Links.Find(remote.Node)?.Session is { } open
        && open.Remote.Name == remote.Name
        && open.Remote.BootNumber == remote.BootNumber;

    private string? RefusalOf(Hello remote)
    {
        if (context.RefusalOfRelease(remote) is { } reason)
        {
            return reason;
        }

        if (remote.IsRouter && context.Events.IsNode(remote.Node))
        {
            return $"it is a router and calls itself {remote.Node}, which is a node of this cluster: "
                + "its streams would take the place of that node's";
        }

        return context.Links.Find(remote.Node)?.Refusal(remote);
    }
}
