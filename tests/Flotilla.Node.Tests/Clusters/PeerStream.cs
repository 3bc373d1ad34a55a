using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>A stream that a story opens to a node, as another node or a router would.</summary>
internal sealed class PeerStream(RpcDuplex stream, ulong clusterId)
{
    /// <summary>Why the node has refused or ended it.</summary>
    public string? Refusal => stream.Status.Message;

    /// <summary>Sends Hello, and waits for the node's Hello or its refusal.</summary>
    public static async Task<PeerStream> OpenAsync(WholeNode node, string name, bool isRouter, Func<Hello, Hello>? change = null)
    {
        var hello = new Hello(
            PeerFrame.ProtocolVersion, new NodeId(name), new Incarnation(isRouter ? 0ul : 1), 1, node.Gateway.Status.ClusterId, null, null,
            isRouter);
        hello = change?.Invoke(hello) ?? hello;
        using var channel = new RpcChannel(node.Rpc);
        var duplex = await channel.OpenDuplexAsync(PeerCodec.StreamPath, TimeSpan.FromSeconds(1));
        var opened = new PeerStream(duplex, hello.ClusterId);
        SimulatedWorld.Current.AtEnd(opened.CloseAsync);
        await opened.SendAsync(frame => frame.Hello = hello);
        await duplex.WaitToReadAsync();
        return opened;
    }

    public async Task SendAsync(Action<PeerFrame>? fill = null)
    {
        var frame = new PeerFrame { ClusterId = clusterId };
        fill?.Invoke(frame);
        stream.Write(PeerCodec.ToProto(frame));
        await stream.FlushAsync();
    }

    /// <summary>Reads until the answer to a call arrives; null if the stream ends before.</summary>
    public async Task<CallReply?> ReplyAsync(ulong id)
    {
        for (var frame = new PeerFrame(); await stream.WaitToReadAsync();)
        {
            while (stream.TryRead(out var bytes))
            {
                PeerCodec.Decode(bytes, frame);
                if (frame.Replies.FindIndex(reply => reply.Id == id) is >= 0 and var index)
                {
                    return frame.Replies[index];
                }
            }
        }

        return null;
    }

    /// <summary>Reads until the node sends a ping, and answers it with the present time.</summary>
    public async Task AnswerPingAsync()
    {
        var frame = new PeerFrame();
        while (frame.Ping == 0 && await stream.WaitToReadAsync())
        {
            if (stream.TryRead(out var bytes))
            {
                PeerCodec.Decode(bytes, frame);
            }
        }

        await SendAsync(answer => (answer.Pong, answer.ClockMs) = (frame.Ping, (ulong)NodeClock.Read().WallMs));
    }

    public Task CloseAsync() => stream.DisposeAsync().AsTask();
}
