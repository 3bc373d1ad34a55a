using System.Collections.Concurrent;
using Flotilla.Node.Network;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Parts;

/// <summary>What one node does with messages of its own clients and of other nodes.</summary>
public sealed class BroadcastTests : IAsyncLifetime
{
    private static readonly Hello N2 = new(
        PeerFrame.ProtocolVersion, new NodeId("n2"), new Incarnation(5), 1, 9, null, null, IsRouter: false);

    private readonly Broadcast _broadcast = new(static () => []);
    private readonly Subscribers _subscribers = new();

    public ValueTask InitializeAsync()
    {
        _broadcast.Serve(_subscribers, static _ => { });
        _broadcast.Start(new Obstacles(NullLogger.Instance), fatal: null);
        return default;
    }

    public ValueTask DisposeAsync() => _broadcast.DisposeAsync();

    [Fact]
    public void Subscribers_of_the_same_node_get_a_message_before_the_publisher_is_answered()
    {
        Assert.Equal(1, _broadcast.Publish("news"u8.ToArray(), "1"u8.ToArray()));
        Assert.Equal("news 1", Assert.Single(_subscribers.Heard));
        _broadcast.End();
        Assert.Equal(0, _broadcast.Publish("news"u8.ToArray(), "2"u8.ToArray()));
    }

    [Fact]
    public async Task A_flood_that_the_subscribers_cannot_follow_is_reported_once_in_its_place()
    {
        const int mib = 1 << 20;
        _subscribers.MayGoOn.Reset();
        Join();
        for (var i = 1; i <= 100; i++)
        {
            _broadcast.Receive(N2, new Publication((ulong)i, PublicationKind.Message, "news"u8.ToArray(), new byte[mib]));

            // If the first message were taken in the middle of the flood, another one would fit behind the gap.
            await Eventually.IsTrueAsync(() => _subscribers.HasBegun, "the subscribers take the first message");
        }

        _subscribers.MayGoOn.Set();
        await Eventually.IsTrueAsync(() => _subscribers.Heard.LastOrDefault() == "missing", "messages are missing");
        Assert.InRange(_subscribers.Heard.Count, 10, 40);
        Assert.Equal("missing", _subscribers.Heard.Last());

        _broadcast.Receive(N2, new Publication(101, PublicationKind.Message, "news"u8.ToArray(), "101"u8.ToArray()));
        await Eventually.IsTrueAsync(() => _subscribers.Heard.Last() == "news 101", "later messages arrive");
        Assert.Single(_subscribers.Heard, "missing");
    }

    [Fact]
    public async Task Each_gap_is_reported_even_if_no_message_came_since_the_last_report()
    {
        Join();
        for (var i = 1; i <= 3; i++)
        {
            _broadcast.Receive(N2, new Publication((ulong)i, PublicationKind.Count));
            await Eventually.IsTrueAsync(() => _subscribers.Heard.Count == i, "there is one more report");
        }
    }

    /// <summary>The beginning of a stream, as far as receiving is concerned.</summary>
    private void Join() => _broadcast.Meet(N2);

    private sealed class Subscribers : ISubscribers
    {
        public ConcurrentQueue<string> Heard { get; } = new();

        public ManualResetEventSlim MayGoOn { get; } = new(initialState: true);

        public bool HasBegun { get; private set; }

        public int Take(ReadOnlyMemory<byte> channel, ReadOnlyMemory<byte> message)
        {
            HasBegun = true;
            MayGoOn.Wait();
            Heard.Enqueue($"{GatewayText.Text(channel)} {(message.Length < 10 ? GatewayText.Text(message) : "…")}");
            return 1;
        }

        public void Miss(string reason) => Heard.Enqueue("missing");
    }
}
