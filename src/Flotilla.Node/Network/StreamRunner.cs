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
    /// <summary>
    /// How long a main stream may still be read after one of its loop streams has ended. A peer that shuts down closes all its streams at
    /// once, and its last frames on the main stream must not be lost.
    /// </summary>
    private static readonly TimeSpan LastFramesTimeout = TimeSpan.FromMilliseconds(20);

    /// <summary>How many loop streams two processes open beside their main stream.</summary>
    public static int LoopStreamCount(Hello self, Hello remote) => Math.Min(self.MaxStreams, remote.MaxStreams) - 1;

    /// <summary>Creates the session for a main stream. If both sides dial at once, they prefer the stream from the lower name.</summary>
    public PeerSession NewSession(RpcDuplex stream, RpcDuplex[] loopStreams, Hello self, Hello remote, bool isDialledHere)
    {
        if (loopStreams.Length > 0)
        {
            foreach (var (number, each) in loopStreams.Prepend(stream).Index())
            {
                each.MoveTo(context.Options.Loops!.All[number]);
            }
        }

        var queue = new OutboundQueue(context.Options.MaxQueueBytes);
        return new(stream, remote, self.ClusterId, queue, context.Events, monitor.OnForward)
        {
            IsPreferred = isDialledHere ? self.Node.CompareTo(remote.Node) < 0 : remote.Node.CompareTo(self.Node) < 0,
            LoopStreams = Array.ConvertAll(loopStreams, NewLoopSession),
        };

        PeerSession NewLoopSession(RpcDuplex loopStream) =>
            new(loopStream, remote, self.ClusterId, new OutboundQueue(queue), context.Events, monitor.OnForward);
    }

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

        var cause = await RunAllStreamsAsync(session);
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
        foreach (var stream in session.AllStreams)
        {
            stream.Close();
            await stream.RunAsync();
        }
    }

    /// <summary>Runs a main stream and its loop streams. The end of any one of them ends them all. Returns the cause, or null.</summary>
    private async Task<Exception?> RunAllStreamsAsync(PeerSession main)
    {
        var loopStreams = Array.ConvertAll(main.LoopStreams, stream => RunLoopStreamAsync(stream, main));
        var cause = await main.RunAsync();
        Array.ForEach(main.LoopStreams, static stream => stream.Close());
        var causesOfLoopStreams = await Task.WhenAll(loopStreams);
        return causesOfLoopStreams.OfType<Exception>().FirstOrDefault() ?? cause;
    }

    /// <summary>Runs a loop stream. Returns the cause of its end if that has ended the main stream too, and otherwise null.</summary>
    private async Task<Exception?> RunLoopStreamAsync(PeerSession stream, PeerSession main)
    {
        // No election may end before the peer's clock is known, or a leader with a wrong clock could expire records. On the main stream,
        // the answer to the first ping comes before any vote. Other streams must wait for it.
        await Waits.Any(main.Clock.FirstAnswer, main.Ended);
        context.Events.OnClock();

        var cause = await stream.RunAsync();
        await main.Ended.Within(LastFramesTimeout).Quietly();
        return main.Close() ? cause : null;
    }
}
