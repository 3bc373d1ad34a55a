using Flotilla.Node.Network;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Parts.BroadcastWorld;

namespace Flotilla.Node.Tests.Parts;

/// <summary>The order and the counts of published messages, while nodes are slow, frozen and partitioned.</summary>
public sealed class BroadcastTests
{
    private const int MiB = 1 << 20;

    [Fact]
    public async Task A_node_without_others_answers_at_once_and_publishes_nothing_after_its_end()
    {
        var node = new BroadcastWorld(1)[1];
        Assert.Equal(1, Assert.Single(await node.PublishAsync("a")));
        await node.Broadcast.EndAsync();
        Assert.Equal(0, Assert.Single(await node.PublishAsync("b")));
        Assert.Equal("a", node.Seen);
    }

    [Fact]
    public async Task Neither_the_publisher_nor_a_subscriber_hears_of_a_message_before_all_nodes_have_it()
    {
        var world = new BroadcastWorld(3);
        world[1].LinkTo(world[3]).IsSlow = true;
        var published = world[1].PublishAsync("a", "b");
        world.Pass(PubSubQuestions.ChecksOfBusy - 1);
        Assert.False(published.IsCompleted);
        Assert.All(world.Nodes, static node => Assert.Equal("", node.Seen));

        world[1].LinkTo(world[3]).IsSlow = false;
        world.Settle();
        Assert.Equal("3 3", string.Join(' ', await published));
        Assert.All(world.Nodes, static node => Assert.Equal(("a b", false), (node.Seen, node.IsClosed)));
        Assert.Single(world[1].LinkTo(world[2]).Kinds, PublicationKind.Question);
    }

    [Fact]
    public void Messages_of_the_cluster_port_wait_for_nobody_and_count_the_subscribers_here()
    {
        var world = new BroadcastWorld(2);
        Assert.Equal(1, Assert.Single(world[1].Broadcast.Publish([Member.Message("a")])));
        Assert.Equal("a", world[1].Seen);
        world.Settle();
        Assert.Equal("a", world[2].Seen);
    }

    [Fact]
    public async Task A_frozen_node_delays_one_publication_and_counts_again_when_it_answers()
    {
        var world = new BroadcastWorld(3);
        world[3].IsFrozen = true;
        var first = world[1].PublishAsync("a");
        world.Pass(PubSubQuestions.ChecksOfSilent);
        Assert.True(world[1].HasAnswered("a"));
        Assert.Equal(2, Assert.Single(await first));

        _ = world[1].PublishAsync("b");
        world.Settle();
        Assert.Equal(("a b", "a b"), (world[1].Seen, world[2].Seen));

        world[3].IsFrozen = false;
        world.Settle();
        Assert.Equal((true, ""), (world[3].IsClosed, world[3].Seen));
        Assert.False(world[1].IsClosed || world[2].IsClosed);

        world[3].Subscribe("news");
        var later = world[1].PublishAsync("c");
        world.Settle();
        Assert.Equal(3, Assert.Single(await later));
    }

    [Fact]
    public async Task A_node_that_pauses_keeps_the_subscribers_of_other_channels_and_counts_again_while_publishing_goes_on()
    {
        var world = new BroadcastWorld(2);
        world[2].Subscribe("sport");
        world[2].IsFrozen = true;
        _ = world[1].PublishAsync("a");
        world.Pass(PubSubQuestions.ChecksOfSilent);
        Assert.Equal("1 1", string.Join(' ', await world[1].PublishAsync("b", "c")));

        world[2].IsFrozen = false;
        world[1].LinkTo(world[2]).Carry();
        world.Run(world[2]);
        _ = world[1].PublishAsync("d"); // Before the late answer arrives.
        world.Settle();
        var later = world[1].Broadcast.PublishInOrderAsync([new ChannelMessage("sport"u8.ToArray(), "e"u8.ToArray())]).AsTask();
        world.Settle();
        Assert.Equal(1, Assert.Single(await later));
        Assert.Equal((false, "e"), (world[2].IsClosed, world[2].Seen));
    }

    [Fact]
    public void A_subscriber_is_closed_for_a_message_that_was_published_while_its_node_was_not_waited_for()
    {
        var world = new BroadcastWorld(2);
        world[2].IsFrozen = true;
        _ = world[1].Broadcast.RequestAsync(new byte[1]).AsTask();
        world.Pass(PubSubQuestions.ChecksOfSilent);
        _ = world[1].PublishAsync("a");
        world[2].IsFrozen = false;
        world.Settle();
        Assert.Equal((true, ""), (world[2].IsClosed, world[2].Seen));
        Assert.Empty(world[2].Misses); // That would concern all subscribers.
    }

    [Fact]
    public void Subscribers_wait_for_a_frozen_publisher_only_for_a_while_and_never_see_what_it_releases_afterwards()
    {
        var world = new BroadcastWorld(3);
        world[3].Subscribe("sport");
        _ = world[1].PublishAsync("a");
        world[1].Links.ForEach(static link => link.Carry());
        world[1].IsFrozen = true;
        world.Pass(PubSubBroadcast.ChecksOfSilentPublisher - 1);
        Assert.False(world[2].IsClosed);
        Assert.InRange(world[2].Broadcast.Deliver(world.Now), 0, PubSubQuestions.CheckMs);
        world.Pass(2);
        Assert.True(world[2].IsClosed);

        world[1].IsFrozen = false;
        world.Settle();
        Assert.Equal(("a", "", false), (world[1].Seen, world[2].Seen, world[3].IsClosed));
        Assert.Empty(world[2].Misses);
    }

    [Fact]
    public void Subscribers_go_on_waiting_for_a_publisher_that_is_heard()
    {
        var world = new BroadcastWorld(2);
        _ = world[1].PublishAsync("a");
        var link = world[1].LinkTo(world[2]);
        link.Carry();
        link.IsSlow = true;
        world.Pass(2 * PubSubBroadcast.ChecksOfSilentPublisher);
        link.IsSlow = false;
        world.Settle();
        Assert.Equal((false, "a"), (world[2].IsClosed, world[2].Seen));
    }

    [Theory]
    [InlineData(2)]
    [InlineData(3)]
    public void A_node_that_thaws_shows_no_newer_message_before_the_one_that_it_was_late_for(int second)
    {
        var world = new BroadcastWorld(3);
        world[3].IsFrozen = true;
        _ = world[1].PublishAsync("a");
        world.Pass(PubSubQuestions.ChecksOfSilent);

        _ = world[second].PublishAsync("b");
        world[2].LinkTo(world[3]).Carry();
        world.Run(world[3]);
        world[3].IsFrozen = false;
        world.Settle();
        Assert.Equal((true, ""), (world[3].IsClosed, world[3].Seen));
        Assert.Equal(("a b", "a b"), (world[1].Seen, world[2].Seen));
    }

    [Fact]
    public void A_node_that_has_lost_all_streams_shows_no_new_message_before_all_are_back()
    {
        var world = new BroadcastWorld(3);
        Partition(world[3], world[1]);
        Partition(world[3], world[2]);
        _ = world[1].PublishAsync("a");
        world.Settle();
        Connect(world[3], world[2]);
        _ = world[2].PublishAsync("b");
        world.Settle();
        Assert.Equal((true, ""), (world[3].IsClosed, world[3].Seen));
        Assert.Equal(("a b", "a b"), (world[1].Seen, world[2].Seen));
    }

    [Fact]
    public void Subscribers_stay_if_all_streams_come_back_and_nothing_was_published()
    {
        var world = new BroadcastWorld(2);
        Partition(world[1], world[2]);
        Connect(world[1], world[2]);
        _ = world[1].PublishAsync("a");
        world.Settle();
        Assert.All(world.Nodes, static node => Assert.Equal(("a", false), (node.Seen, node.IsClosed)));
    }

    [Fact]
    public async Task A_stream_that_ends_delays_no_publisher_and_its_held_messages_are_reported()
    {
        var world = new BroadcastWorld(3);
        var published = world[1].PublishAsync("a");
        world[1].LinkTo(world[3]).Carry();
        Partition(world[1], world[3]);
        world.Settle();
        Assert.Equal(2, Assert.Single(await published));
        Assert.Equal((true, "", "a"), (world[3].IsClosed, world[3].Seen, world[2].Seen));
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData(true)]
    [InlineData(false)]
    public async Task The_first_publisher_after_a_start_waits_a_while_for_the_other_nodes(bool connects)
    {
        var (starting, other, timeout) = (new Member(1), new Member(2), new TaskCompletionSource());
        starting.Broadcast.Expect([other.Hello.Node], timeout.Task);
        var published = starting.PublishAsync("a");
        Assert.False(published.IsCompleted);
        (connects ? () => Connect(starting, other) : (Action)timeout.SetResult)();
        await Claim.PassAsync(0.001);
        while (starting.Links.Concat(other.Links).Sum(static link => link.Carry()) > 0)
        {
            other.Broadcast.Deliver(NodeClock.Now);
            starting.Broadcast.Deliver(NodeClock.Now);
        }

        await Claim.WithinAsync(0.001, () => published.IsCompleted, "the message is published");
        Assert.Equal(connects ? 2 : 1, Assert.Single(await published));
    }

    [Fact]
    public async Task A_node_that_stops_answers_its_publishers()
    {
        var world = new BroadcastWorld(2);
        var published = world[1].PublishAsync("a");
        await world[1].Broadcast.DisposeAsync();
        Assert.Equal(1, Assert.Single(await published));
    }

    [Fact]
    public async Task Questions_and_answers_may_be_longer_than_a_frame_and_than_a_queue()
    {
        var world = new BroadcastWorld(2);
        var question = new byte[(17 * MiB) + 1];
        new Random(1).NextBytes(question);
        var requested = world[1].Broadcast.RequestAsync(question).AsTask();
        _ = world[1].PublishAsync("a");
        world.Settle();
        Assert.True(Assert.Single(await requested).Span.SequenceEqual(question));
        Assert.Equal("a", world[2].Seen);
    }

    [Fact]
    public async Task Publishers_whose_messages_a_full_queue_drops_are_answered_and_the_loss_is_reported()
    {
        var world = new BroadcastWorld(2);
        var text = new string('x', MiB);
        var published = Enumerable.Range(0, 20).Select(_ => world[1].PublishAsync(text)).ToArray();
        world.Settle();
        await Task.WhenAll(published);
        Assert.Equal((true, ""), (world[2].IsClosed, world[2].Seen));
    }

    [Fact]
    public void A_flood_that_the_subscribers_cannot_follow_is_reported_once_in_its_place()
    {
        var world = new BroadcastWorld(2);
        var (from, payload) = (world[1].LinkTo(world[2]), Member.Message(new string('x', MiB)).Payload);
        for (var i = 1UL; i <= 100; i++)
        {
            world[1].Broadcast.Receive(from, new Publication(i, PublicationKind.Message, "news"u8.ToArray(), payload));
        }

        world.Settle();
        Assert.Equal(31, world[1].Seen.Split(' ').Length);
        world[1].Broadcast.Receive(from, new Publication(101, PublicationKind.Message, "news"u8.ToArray(), "101"u8.ToArray()));
        world.Settle();
        Assert.True(world[1].HasAnswered("101"));
        Assert.Single(world[1].Misses);
    }

    [Fact]
    public void Each_gap_is_reported_even_if_no_message_came_since_the_last_report()
    {
        var world = new BroadcastWorld(2);
        for (var i = 1; i <= 3; i++)
        {
            world[1].Broadcast.Receive(world[1].LinkTo(world[2]), new Publication((ulong)i, PublicationKind.Count));
            world.Settle();
            Assert.Equal(i, world[1].Misses.Count);
        }
    }

    [Theory]
    [InlineData(PublicationKind.Count, 60_000)]
    [InlineData(PublicationKind.Held, 0)]
    public void What_a_node_misses_before_it_serves_is_reported_with_its_age_when_it_does(PublicationKind kind, ulong quietMs)
    {
        var (starting, other) = (new Member(1, serves: false), new Member(2));
        var began = NodeClock.Now;
        Connect(starting, other);
        starting.Broadcast.Receive(starting.LinkTo(other), new Publication(1, kind) { QuietMs = quietMs });
        starting.Broadcast.Deliver(NodeClock.Now);
        starting.Broadcast.Serve(starting, static _ => { });
        starting.Broadcast.Deliver(NodeClock.Now);
        Assert.InRange(Assert.Single(starting.Misses).TotalMilliseconds, quietMs, quietMs + 1 + NodeClock.Now.MsSince(began));
    }

    [Fact]
    public void Whatever_freezes_or_breaks_no_subscriber_sees_a_wrong_order_or_stays_after_a_gap()
    {
        var complete = 0;
        for (var seed = 0; seed < 100; seed++)
        {
            var (random, world) = (new Random(seed), new BroadcastWorld(3));
            var (count, last) = (0, world[1]);
            for (var step = 0; step < 40; step++)
            {
                var node = world[random.Next(1, 4)];
                var link = node.Links[random.Next(2)];
                switch (random.Next(20))
                {
                    case 0:
                        node.IsFrozen = !node.IsFrozen;
                        break;
                    case 1:
                        link.IsSlow = !link.IsSlow;
                        break;
                    case 2 when random.Next(3) == 0:
                        Partition(node, link.To);
                        Connect(node, link.To);
                        break;
                    case < 5:
                        world.Pass(random.Next(2 * PubSubQuestions.ChecksOfBusy));
                        break;
                    case < 12 when count == 0 || last.HasAnswered($"{count - 1:00}"):
                        _ = (last = node).PublishAsync($"{count++:00}");
                        break;
                    default:
                        link.Carry();
                        world.Run(link.To);
                        break;
                }
            }

            foreach (var node in world.Nodes)
            {
                node.IsFrozen = false;
                node.Links.ForEach(static link => link.IsSlow = false);
            }

            world.Settle();
            foreach (var node in world.Nodes)
            {
                var seen = node.Seen.Split(' ', StringSplitOptions.RemoveEmptyEntries);
                var isInOrder = seen.Zip(seen.Skip(1)).All(static pair => string.CompareOrdinal(pair.First, pair.Second) < 0);
                var isRight = isInOrder && (node.IsClosed || seen.Length == count);
                Assert.True(isRight, $"seed {seed}: of {count} messages, {node.Hello.Node} saw {node.Seen}");
                complete += node.IsClosed ? 0 : 1;
            }
        }

        Assert.InRange(complete, 30, 290);
    }
}
