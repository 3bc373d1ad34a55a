using Flotilla.Node.Network;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Messages that wait for another node.</summary>
public sealed class OutboundQueueTests
{
    private const int KiB = 1 << 10;

    private readonly OutboundQueue _queue = new(maxBytes: 64 << 20);

    [Fact]
    public void The_streams_to_a_peer_share_one_limit_and_each_may_use_all_of_it()
    {
        var ofLoopStream = new OutboundQueue(_queue);
        var message = new RegisterEnvelope(new(1), new byte[1000 * KiB]);
        AddHundred(ofLoopStream);
        Assert.InRange(ofLoopStream.Bytes, 63 << 20, 64 << 20);

        AddHundred(_queue);
        Assert.Equal(message.Cost, _queue.Bytes);

        ofLoopStream.TakeAll();
        AddHundred(_queue);
        Assert.InRange(_queue.Bytes, 63 << 20, 64 << 20);

        void AddHundred(OutboundQueue queue)
        {
            for (var i = 0; i < 100; i++)
            {
                queue.Add(message);
            }
        }
    }

    [Fact]
    public void A_flood_of_publications_leaves_space_for_other_messages_in_each_frame()
    {
        Publish(1, 40);
        _queue.AddGossip(new byte[10]);
        var first = _queue.TakeAll();
        Assert.Single(first.Gossip);
        Assert.InRange(first.Publications.Count, 1, 20);
        Assert.True(_queue.HasPublications);

        var numbers = first.Publications.Select(static publication => publication.Number).ToList();
        while (_queue.HasPublications)
        {
            numbers.AddRange(_queue.TakeAll().Publications.Select(static publication => publication.Number));
        }

        Assert.Equal(Enumerable.Range(1, 40).Select(static number => (ulong)number), numbers);
        Assert.Equal(0, _queue.Bytes);
    }

    [Fact]
    public void Publications_that_do_not_fit_are_dropped_and_the_receiver_learns_their_number()
    {
        Publish(1, 300);
        Assert.InRange(_queue.Bytes, 1, 16 << 20);
        var received = new Publishers();
        var other = new Hello(PeerFrame.ProtocolVersion, new("n2"), new(5), 1, 9, null, null, IsRouter: false);
        received.Up(other);
        var reports = 0;
        var last = 0UL;
        while (_queue.HasPublications)
        {
            foreach (var publication in _queue.TakeAll().Publications)
            {
                received.Take(other, publication, out var missing);
                reports += missing is null ? 0 : 1;
                last = publication.Number;
            }
        }

        Assert.Equal((1, 300UL), (reports, last));
    }

    private void Publish(int first, int last)
    {
        for (var number = first; number <= last; number++)
        {
            _queue.Add(new Publication((ulong)number, PublicationKind.Message, "news"u8.ToArray(), new byte[100 * KiB]));
        }
    }
}
