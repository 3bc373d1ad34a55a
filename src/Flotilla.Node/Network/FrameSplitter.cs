using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>
/// Sends a batch as one frame, or as several if it is large. The receiver refuses frames over the stream's limit, and can start
/// with the first part before the last arrives. Each sender has its own instance.
/// </summary>
internal sealed class FrameSplitter(ulong clusterId)
{
    // Far below the limit of 16 MiB, because one more item (an entry, a page) may be large.
    private const int FrameBytes = 2 << 20;

    private readonly PeerFrame _part = new();
    private readonly Wire.Protos.PeerFrame _encoded = new();
    private int _partBytes;

    /// <summary>
    /// Sends everything in <paramref name="frame"/>. Each part waits until the receiver has taken most of the one before. So only
    /// one part is copied at a time.
    /// </summary>
    public async ValueTask SendAsync(PeerFrame frame, RpcDuplex stream)
    {
        frame.ClusterId = clusterId;
        _part.ClusterId = clusterId;
        if (Measure(frame) <= FrameBytes)
        {
            PeerCodec.Write(frame, _encoded, stream);
            await stream.FlushAsync();
            return;
        }

        // The small fields all go into the first part.
        _part.Ping = frame.Ping;
        _part.Pong = frame.Pong;
        _part.Heartbeats.AddRange(frame.Heartbeats);
        _part.MemoryPercent = frame.MemoryPercent;
        _part.MemoryBudget = frame.MemoryBudget;
        _part.DiskSpace = frame.DiskSpace;
        _part.ReplicaSpace = frame.ReplicaSpace;
        _part.LoopLagMs = frame.LoopLagMs;
        _part.ReportFrom = frame.ReportFrom;
        _part.Report = frame.Report;
        foreach (var envelope in frame.Messages)
        {
            await ReserveInPartAsync(PeerFrame.ApproximateBytes(envelope.Message), stream);
            _part.Messages.Add(envelope);
        }

        foreach (var register in frame.Registers)
        {
            await ReserveInPartAsync(register.Cost, stream);
            _part.Registers.Add(register);
        }

        foreach (var reply in frame.Replies)
        {
            await ReserveInPartAsync(PeerFrame.ApproximateBytes(reply), stream);
            _part.Replies.Add(reply);
        }

        foreach (var request in frame.Requests)
        {
            await ReserveInPartAsync(PeerFrame.ApproximateBytes(request), stream);
            _part.Requests.Add(request);
        }

        foreach (var gossip in frame.Gossip)
        {
            await ReserveInPartAsync(gossip.Length, stream);
            _part.Gossip.Add(gossip);
        }

        foreach (var move in frame.Moves)
        {
            await ReserveInPartAsync(move.Message.Length, stream);
            _part.Moves.Add(move);
        }

        foreach (var publication in frame.Publications)
        {
            await ReserveInPartAsync(publication.Cost, stream);
            _part.Publications.Add(publication);
        }

        await SendPartAsync(stream);
    }

    private static long Measure(PeerFrame frame)
    {
        long bytes = 0;
        foreach (var envelope in frame.Messages)
        {
            bytes += PeerFrame.ApproximateBytes(envelope.Message);
        }

        foreach (var register in frame.Registers)
        {
            bytes += register.Cost;
        }

        foreach (var reply in frame.Replies)
        {
            bytes += PeerFrame.ApproximateBytes(reply);
        }

        foreach (var request in frame.Requests)
        {
            bytes += PeerFrame.ApproximateBytes(request);
        }

        foreach (var gossip in frame.Gossip)
        {
            bytes += gossip.Length;
        }

        foreach (var move in frame.Moves)
        {
            bytes += move.Message.Length;
        }

        foreach (var publication in frame.Publications)
        {
            bytes += publication.Cost;
        }

        return bytes;
    }

    // Counts an item towards the current part. If the item does not fit, the part is sent first, and the item begins the next one.
    private async ValueTask ReserveInPartAsync(int bytes, RpcDuplex stream)
    {
        if (_partBytes > 0 && _partBytes + bytes > FrameBytes)
        {
            await SendPartAsync(stream);
        }

        _partBytes += bytes;
    }

    private async ValueTask SendPartAsync(RpcDuplex stream)
    {
        if (!_part.IsEmpty)
        {
            PeerCodec.Write(_part, _encoded, stream);
            _part.Clear();
            await stream.FlushAsync();
        }

        _partBytes = 0;
    }
}
