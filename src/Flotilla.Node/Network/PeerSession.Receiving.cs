using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <content>Reads the frames that the peer sends, and passes their contents to <see cref="IPeerEvents"/>.</content>
internal sealed partial class PeerSession
{
    private async Task ReceiveAsync()
    {
        var frame = new PeerFrame();
        while (await _stream.WaitToReadAsync())
        {
            while (_stream.TryRead(out var bytes))
            {
                PeerCodec.Decode(bytes, frame);
                Activity.NoteHeard();
                Receive(frame);
            }
        }
    }

    // Completes the wait for this side's newest ping, and answers the peer's ping. The number 0 means that the frame has none.
    private void HandlePingAndPong(ulong ping, ulong pong, ulong clockMs)
    {
        if (ping == 0 && pong == 0)
        {
            return;
        }

        lock (_gate)
        {
            if (pong != 0 && pong == _lastPing)
            {
                _pong?.TrySetResult();
                _pong = null;
                Clock.Answered(clockMs, NodeClock.Read());
            }

            if (ping != 0)
            {
                _queue.AddPong(ping);
                _dirty = true;
            }
        }

        if (clockMs != 0)
        {
            _events.OnClock();
        }
    }

    private void Receive(PeerFrame frame)
    {
        if (frame.ClusterId != _clusterId)
        {
            throw new PeerFormatException($"a frame of cluster {frame.ClusterId:x16} came on a stream of cluster {_clusterId:x16}");
        }

        Space.Update(frame);
        if (frame.LoopLagMs > 0)
        {
            // The peer sends a lag of 0 as 1, because 0 would mean "not reported".
            Activity.PeerLoopLagMs = frame.LoopLagMs == 1 ? 0 : (int)Math.Min(frame.LoopLagMs, LoopLagMeter.LongestMs);
            _events.OnLoopLag(Remote, Activity.PeerLoopLagMs);
        }

        HandlePingAndPong(frame.Ping, frame.Pong, frame.ClockMs);
        foreach (var loop in frame.Heartbeats)
        {
            _events.OnHeartbeat(Remote, loop);
        }

        foreach (var envelope in frame.Messages)
        {
            _events.OnMessage(Remote, envelope);
        }

        foreach (var register in frame.Registers)
        {
            _events.OnRegister(Remote, register);
        }

        foreach (var reply in frame.Replies)
        {
            AwaitedReply? call;
            lock (_gate)
            {
                _forwards.Remove(reply.Id, out call);
            }

            call?.Complete(reply);
        }

        foreach (var request in frame.Requests)
        {
            _events.OnRequest(this, request);
        }

        foreach (var message in frame.Gossip)
        {
            _events.OnGossip(Remote, message);
        }

        foreach (var move in frame.Moves)
        {
            _events.OnMove(move);
        }

        foreach (var publication in frame.Publications)
        {
            _events.OnPublication(this, publication);
        }

        if (frame.ReportFrom > 0)
        {
            _events.OnReportRequested(this, (long)Math.Min(frame.ReportFrom, long.MaxValue));
        }

        if (frame.Report is { } report)
        {
            _events.OnReport(Remote, report);
        }

        _events.OnAll();
        FlushIfDirty(); // Sends pongs, and the refusals of requests that no loop has accepted.
    }
}
