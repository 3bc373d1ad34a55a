using System.Collections.Concurrent;
using System.Threading.Channels;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>
/// A fake node with a higher id than the real nodes, so that they dial it. It repeats its news of shard 1 so that its stream counts as
/// alive. It opens sessions by itself, and answers other forwarded calls when the test says so.
/// </summary>
internal sealed class FakePeer : IAsyncDisposable
{
    private readonly NodeOptions _options;
    private readonly Genesis _genesis;
    private readonly Machine _machine;
    private readonly Channel<CallRequest> _requests = Channel.CreateUnbounded<CallRequest>();
    private readonly CancellationTokenSource _stop = new();
    private readonly ConcurrentQueue<CallReply> _replies = new();
    private readonly ConcurrentQueue<ReadOnlyMemory<byte>> _answers = new();
    private readonly ConcurrentQueue<GossipMessage> _heard = new();
    private Release _release = Release.Own;
    private RpcListener? _listener;
    private volatile ShardItem? _shard;
    private volatile TaskCompletionSource _news = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private FakePeer(NodeOptions options)
    {
        _options = options;
        _machine = (Machine.Current as SimulatedProcess)?.World.Find(options.Rpc.Host)!.Start() ?? Machine.Current;
        _genesis = Genesis.Compute(options.InitialCluster, options.Shards, options.Replicas, ring: options.Ring, level: options.Level);
    }

    /// <summary>The calls that nodes forwarded to this one.</summary>
    public ChannelReader<CallRequest> Requests => _requests.Reader;

    /// <summary>Whether the peer sends its updates without being asked.</summary>
    public bool IsTalkative { get; set; } = true;

    /// <summary>The gossip that it received.</summary>
    public IEnumerable<GossipMessage> Heard => _heard;

    /// <summary>The peer's response to requests to open a session.</summary>
    public CommandResult Opening { get; set; } = new(ResultCode.Ok, new Data.Version(0, 0, 5, 0), default);

    /// <summary>Answers a call.</summary>
    public void Reply(ulong id, CommandResult result)
    {
        _replies.Enqueue(new CallReply(id, result, null, default, null, null));
        _news.TrySetResult();
    }

    public static async Task<FakePeer> StartAsync(NodeOptions options, Release? release = null)
    {
        var peer = new FakePeer(options) { _release = release ?? Release.Own };
        var services = new RpcServices().Duplex(PeerCodec.StreamPath, peer.ServeAsync);
        peer._listener = await peer._machine.Pool.Run(() => RpcListener.StartAsync(options.Rpc, services));
        return peer;
    }

    /// <summary>From now on names this leader of shard 1.</summary>
    public void Tell(ulong term, NodeId leader)
    {
        Describe(_ => _ with { Version = new DescriptorVersion(term, term), Leader = leader.Value });
    }

    /// <summary>From now on describes shard 1 like this. The function gets the first descriptor.</summary>
    public void Describe(Func<ShardDescriptor, ShardDescriptor> change)
    {
        var shard = _genesis.Shards[0];
        _shard = ShardItem.Of(change(new ShardDescriptor
        {
            Key = new ShardKey(shard.Shard, shard.Group.Value),
            Version = new DescriptorVersion(1, 1),
            State = ShardState.Active,
            Slots = SlotEpochs.Of(SlotSet.Of(shard.Slots), SlotEpoch.First),
        }));
        _news.TrySetResult();
    }

    public async ValueTask DisposeAsync()
    {
        await _machine.CancelAsync(_stop);
        await _machine.Pool.Run(() => _listener!.DisposeAsync().AsTask());
        _stop.Dispose();
    }

    private async Task<RpcStatus> ServeAsync(RpcDuplex stream)
    {
        var hello = new Hello(
            PeerFrame.ProtocolVersion, _options.NodeId, new Incarnation(77), 1, _genesis.ClusterId, null, _options.Rpc.ToString(),
            IsRouter: false)
        {
            Release = _release,
        };
        await SayAsync(stream, new PeerFrame { ClusterId = _genesis.ClusterId, Hello = hello });
        var telling = TellAsync(stream);
        var frame = new PeerFrame();
        try
        {
            while (await stream.WaitToReadAsync(_stop.Token))
            {
                while (stream.TryRead(out var bytes))
                {
                    PeerCodec.Decode(bytes, frame);
                    frame.Requests.ForEach(Take);
                    frame.Gossip.ForEach(Hear);
                }
            }
        }
        catch (Exception e) when (e is OperationCanceledException or RpcException)
        {
            // The test is over, or the node that it tests has stopped.
        }

        await telling;
        return RpcStatus.Ok;
    }

    // As in a real node, the table holds the news from the test and from the other nodes.
    private void Hear(ReadOnlyMemory<byte> bytes)
    {
        Assert.True(GossipCodec.TryDecode(bytes, out var message, out var problem), problem);
        _heard.Enqueue(message!);
        var gossiper = new Gossiper(
            new GossipOptions(_genesis.ClusterId, null, 0, 0),
            _shard is { } shard ? GossipTable.Empty.Merge([shard], out _) : GossipTable.Empty);
        foreach (var send in gossiper.Receive("asker", message!).Sends)
        {
            _answers.Enqueue(GossipCodec.Encode(send.Message));
        }

        _news.TrySetResult();
    }

    private void Take(CallRequest request)
    {
        if (request.Command.Kind == CommandKind.OpenSession)
        {
            Reply(request.Id, Opening);
        }
        else
        {
            _requests.Writer.TryWrite(request);
        }
    }

    private async Task TellAsync(RpcDuplex stream)
    {
        try
        {
            while (!_stop.IsCancellationRequested)
            {
                _news = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                var news = _news.Task;
                var frame = new PeerFrame { ClusterId = _genesis.ClusterId };
                if (_shard is { } shard && IsTalkative)
                {
                    frame.Gossip.Add(GossipCodec.Encode(new GossipMessage.News(_genesis.ClusterId, [shard])));
                }

                while (_answers.TryDequeue(out var answer))
                {
                    frame.Gossip.Add(answer);
                }

                while (_replies.TryDequeue(out var reply))
                {
                    frame.Replies.Add(reply);
                }

                await SayAsync(stream, frame);
                await news.Within(TimeSpan.FromMilliseconds(200), _stop.Token).Quietly();
            }
        }
        catch (RpcException)
        {
            // As above.
        }
    }

    private static async Task SayAsync(RpcDuplex stream, PeerFrame frame)
    {
        stream.Write(PeerCodec.ToProto(frame));
        await stream.FlushAsync(CancellationToken.None);
    }
}
