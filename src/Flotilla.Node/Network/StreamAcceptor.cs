using Flotilla.Contracts;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>Decides whether a process that has dialled this one may connect, and serves its connection (stream). Thread-safe.</summary>
internal sealed class StreamAcceptor(TransportContext context, StreamRunner streams, Dialler dialler)
{
    private readonly Complaints _refusals = new();

    /// <summary>Serves a stream that another process has opened, until it ends.</summary>
    public async Task<RpcStatus> AcceptAsync(RpcDuplex stream)
    {
        Hello self;
        Hello remote;
        try
        {
            using var ends = CancellationTokenSource.CreateLinkedTokenSource(context.Stopping, stream.Closed);
            using var limit = new TimeLimit(context.Options.OpenTimeout, Machine.Current, ends.Token);
            self = await context.Self.Until(limit.Token);
            remote = await Handshake.AcceptAsync(stream, self, context.Guard, hello => CheckAsync(self, hello, stream), limit.Token);
        }
        catch (HandshakeException e)
        {
            return Refuse(e);
        }
        catch (OperationCanceledException)
        {
            return new RpcStatus(RpcCode.DeadlineExceeded, "no Hello came in time");
        }

        var link = context.Links.GetOrAdd(remote.Node, remote.IsRouter);
        link.Address = remote.Rpc ?? link.Address;
        try
        {
            await streams.RunAsync(link, streams.NewSession(stream, self, remote, isDialledHere: false));
        }
        catch (HandshakeException e)
        {
            return Refuse(e);
        }

        if (link.IsRouter && link.Session is null)
        {
            context.Links.Remove(link);
        }

        return RpcStatus.Ok;

        RpcStatus Refuse(HandshakeException e)
        {
            if (e is not NotYetException { IsRoutine: true } && _refusals.IsDue(e.Message, NodeClock.Now))
            {
                context.Log.RefusedPeer(stream.Target, e.Message);
            }

            return e.ToStatus();
        }
    }

    /// <exception cref="HandshakeException">The other process is refused.</exception>
    private async Task CheckAsync(Hello self, Hello remote, RpcDuplex stream)
    {
        context.ThrowIfPartitioned();
        if (Handshake.Impostor(remote, stream.Security) is { } wrong)
        {
            throw new ImpostorException(wrong);
        }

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
