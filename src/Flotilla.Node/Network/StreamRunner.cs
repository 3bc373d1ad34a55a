using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>
/// Runs a stream, the connection to a peer, from the end of its handshake until it closes, whichever side has dialled. It installs the
/// stream in the peer's link, and tells the rest of the node when the peer comes and goes. Thread-safe.
/// </summary>
internal sealed class StreamRunner(TransportContext context, StreamMonitor monitor, PortProbe ports)
{
    /// <summary>Creates the session for a stream. If both sides dial at once, they prefer the stream from the lower name.</summary>
    public PeerSession NewSession(RpcDuplex stream, Hello self, Hello remote, bool isDialledHere) =>
        new(stream, remote, self.ClusterId, context.Options.MaxQueueBytes, context.Events, monitor.OnForward)
        {
            IsPreferred = isDialledHere ? self.Node.CompareTo(remote.Node) < 0 : remote.Node.CompareTo(self.Node) < 0,
        };

    /// <summary>Runs a session until it ends, then finds out whether the peer's process is gone.</summary>
    /// <exception cref="HandshakeException">Meanwhile another process has connected under the peer's name.</exception>
    public async Task RunAsync(PeerLink link, PeerSession session)
    {
        await Task.Yield(); // Leave the event loop on which the handshake has ended, because the code below may wait for locks.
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

        if (!link.IsRouter && !(await context.Self).IsRouter)
        {
            // The replicas must know that the peer is present before the first message of this stream is read.
            link.Report(Presence.Present, context.Events);
            ports.ProbeMissingNodes();
        }

        link.ForgetComplaints();
        link.Shown = context.Credentials?.Set.Thumbprint;
        context.Log.PeerUp(link.Peer, session.Remote.BootNumber);
        context.Events.OnUp(session);

        // Check the peer's release again, because the cluster's format level may have been raised since the handshake.
        if (context.Stopping.IsCancellationRequested || context.RefusalOfRelease(session.Remote) is not null)
        {
            session.Close();
        }

        var cause = await session.RunAsync();
        var hasNoSuccessor = link.Remove(session);
        context.Events.OnDown(session);
        if (hasNoSuccessor && !context.Stopping.IsCancellationRequested)
        {
            context.Log.PeerDown(link.Peer, cause?.Message.TrimEnd('.') ?? "the other side closed it");
            if (!link.IsRouter)
            {
                context.Own(ports.DetectExitAsync(link));
            }
        }
    }

    /// <summary>Closes a session that will not be used.</summary>
    public static async Task DropAsync(PeerSession session)
    {
        session.Close();
        await session.RunAsync();
    }
}
