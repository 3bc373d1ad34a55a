using System.Runtime.ExceptionServices;
using Flotilla.Wire.Sockets;

namespace Flotilla.Node.Replicas.Loops;

/// <content>
/// Passes on other threads. Waking a thread takes longer than most passes, so a thread that brings a single input runs the pass
/// itself. The inbox ensures that only one thread runs a pass at a time, and that it sees the writes of the one before. The loop's
/// own thread watches the deadlines, so elections and heartbeats depend on no other thread.
/// </content>
internal sealed partial class ShardLoop
{
    private volatile ExceptionDispatchInfo? _failure;

    /// <summary>
    /// Runs a pass on this thread if the loop's own thread sleeps. The caller must have time for a pass. A <see cref="SocketLoop"/> runs it
    /// at the end of its own pass, with the requests of all its clients.
    /// </summary>
    public void Go()
    {
        if (SocketLoop.TryPutOff(_go) || !_inbox.TryStandIn(out var inputs))
        {
            return;
        }

        var waitMs = 0;
        try
        {
            Pass(inputs);
            waitMs = WaitMs();
        }
        catch (Exception e)
        {
            // The loop's own thread throws it again, and ends.
            _failure = ExceptionDispatchInfo.Capture(e);
            _inbox.Wake();
        }
        finally
        {
            _inbox.StandDown(waitMs);
        }
    }
}
