using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests.Parts;

/// <summary>When messages of other nodes may be missing.</summary>
public sealed class PublishersTests
{
    private static readonly Instant Start = new(1_000_000);
    private static readonly Hello N2 = Process("n2", 21);

    private readonly Publishers _publishers = new();

    [Fact]
    public void Messages_that_come_in_order_are_complete()
    {
        Assert.Null(_publishers.Up(N2));
        Assert.Equal((false, false), Take(N2, 0, PublicationKind.Count));
        Assert.Equal((true, false), Take(N2, 1));
        Assert.Equal((true, false), Take(N2, 2));
    }

    [Fact]
    public void Nothing_is_missing_if_a_stream_begins_where_the_one_before_ended()
    {
        _publishers.Up(N2);
        Take(N2, 1);
        _publishers.Down(N2, Start);
        Assert.Null(_publishers.Up(N2));
        Assert.Equal((false, false), Take(N2, 1, PublicationKind.Count));
        Assert.Equal((true, false), Take(N2, 2));
    }

    [Fact]
    public void What_was_published_between_two_streams_is_missing()
    {
        _publishers.Up(N2);
        Take(N2, 1);
        _publishers.Down(N2, Start);
        _publishers.Up(N2);
        Assert.Equal((false, true), Take(N2, 2, PublicationKind.Count));
        Assert.Equal((true, false), Take(N2, 3));
    }

    [Fact]
    public void What_was_published_before_a_node_was_first_connected_is_missing()
    {
        _publishers.Up(N2);
        Assert.Equal((false, true), Take(N2, 7, PublicationKind.Count));
    }

    [Fact]
    public void Dropped_messages_are_missing_also_if_none_follows()
    {
        _publishers.Up(N2);
        Take(N2, 1);
        Assert.Equal((false, true), Take(N2, 5, PublicationKind.Count));
        Assert.Equal((true, false), Take(N2, 6));
        Assert.Equal((true, true), Take(N2, 8));
    }

    [Fact]
    public void What_a_replaced_stream_still_brings_is_dropped_as_it_was_reported()
    {
        _publishers.Up(N2);
        Take(N2, 1);
        _publishers.Up(N2); // Both sides have opened a stream, and messages 2 and 3 are on the first one.
        Assert.Equal((false, true), Take(N2, 3, PublicationKind.Count));
        Assert.Equal((false, false), Take(N2, 2));
        Assert.Equal((false, false), Take(N2, 3));
        Assert.Equal((true, false), Take(N2, 4));
        _publishers.Down(N2, Start);
        Assert.Null(_publishers.FindAbsent(Start.PlusMs(60_000)));
    }

    [Fact]
    public void A_new_process_may_have_lost_the_last_messages_of_the_old_one()
    {
        _publishers.Up(N2);
        _publishers.Down(N2, Start);
        var next = Process("n2", 22);
        Assert.Equal("node n2 was restarted", _publishers.Up(next));
        Assert.Equal((false, false), Take(N2, 1)); // The old process is out of the game.
        Assert.Equal((true, false), Take(next, 1));
    }

    [Fact]
    public void After_a_graceful_stop_nothing_is_missing()
    {
        _publishers.Up(N2);
        Take(N2, 1);
        Assert.Equal((false, false), Take(N2, 1, PublicationKind.Last));
        _publishers.Down(N2, Start);
        Assert.Null(_publishers.FindAbsent(Start.PlusMs(60_000)));
        Assert.Null(_publishers.Up(Process("n2", 22, boot: 2)));
    }

    [Fact]
    public void A_process_that_was_never_connected_may_have_published()
    {
        _publishers.Up(N2);
        Take(N2, 0, PublicationKind.Last);
        _publishers.Down(N2, Start);
        Assert.Equal("node n2 was restarted", _publishers.Up(Process("n2", 23, boot: 3)));
    }

    [Fact]
    public void The_last_number_also_shows_what_is_missing()
    {
        _publishers.Up(N2);
        Assert.Equal((false, true), Take(N2, 1, PublicationKind.Last));
    }

    [Fact]
    public void A_node_that_stays_away_is_reported_once_and_again_if_it_returns_with_a_higher_number()
    {
        _publishers.Up(N2);
        _publishers.Down(N2, Start);
        Assert.Null(_publishers.FindAbsent(Start.PlusMs(Publishers.TimeoutMs - 1)));
        Assert.Equal("node n2 is not connected", _publishers.FindAbsent(Start.PlusMs(Publishers.TimeoutMs)));
        Assert.Null(_publishers.FindAbsent(Start.PlusMs(60_000)));
        Assert.Null(_publishers.Up(N2));
        Assert.Equal((false, true), Take(N2, 1, PublicationKind.Count));
    }

    [Fact]
    public void A_node_that_does_not_connect_after_the_start_is_reported_once()
    {
        _publishers.Expect([N2.Node, new NodeId("n3"), new NodeId("n4")], Start);
        _publishers.Up(N2);
        _publishers.Up(Process("n4", 41) with { Release = Release.BeforeLevels });
        Assert.Null(_publishers.FindAbsent(Start.PlusMs(Publishers.TimeoutMs - 1)));
        Assert.Equal("node n3 is not connected", _publishers.FindAbsent(Start.PlusMs(Publishers.TimeoutMs)));
        Assert.Null(_publishers.FindAbsent(Start.PlusMs(60_000)));
    }

    [Fact]
    public void The_first_process_that_connects_may_have_taken_the_place_of_one_that_published()
    {
        var second = Process("n2", 22, boot: 2);
        _publishers.Up(second);
        _publishers.Take(second, new Publication(0, PublicationKind.Count) { QuietMs = 300 }, out var missing);
        Assert.Equal("node n2 was restarted", missing);
        Assert.Equal((true, false), Take(second, 1));
    }

    [Fact]
    public void Routers_publish_nothing()
    {
        var router = N2 with { IsRouter = true };
        Assert.Null(_publishers.Up(router));
        _publishers.Down(router, Start);
        Assert.Null(_publishers.FindAbsent(Start.PlusMs(60_000)));
    }

    private static Hello Process(string node, ulong process, ulong boot = 1) =>
        new(PeerFrame.ProtocolVersion, new NodeId(node), new Incarnation(5), boot, 9, null, null, IsRouter: false) { Process = process };

    private (bool IsMessage, bool IsMissing) Take(Hello from, ulong number, PublicationKind kind = PublicationKind.Message) =>
        (_publishers.Take(from, new Publication(number, kind), out var missing), missing is not null);
}
