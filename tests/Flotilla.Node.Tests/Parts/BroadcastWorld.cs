using System.Text;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Nodes that publish, each with one subscriber. Nothing moves between them and no time passes unless the test says so.</summary>
internal sealed class BroadcastWorld
{
    public BroadcastWorld(int count)
    {
        Nodes = [.. Enumerable.Range(1, count).Select(static i => new Member(i))];
        foreach (var (one, other) in Nodes.SelectMany((one, i) => Nodes.Skip(i + 1).Select(other => (one, other))))
        {
            Connect(one, other);
        }

        Settle();
    }

    public Member[] Nodes { get; }

    public Instant Now { get; private set; } = NodeClock.Now;

    public Member this[int number] => Nodes[number - 1];

    public static void Connect(Member one, Member other)
    {
        var (there, back) = (new Link(other), new Link(one));
        (there.Back, back.Back) = (back, there);
        one.Links.Add(there);
        other.Links.Add(back);
        one.Broadcast.Greet(there);
        other.Broadcast.Greet(back);
    }

    /// <summary>Ends the stream between two nodes. What is under way is lost.</summary>
    public static void Partition(Member one, Member other)
    {
        var there = one.LinkTo(other);
        one.Links.Remove(there);
        other.Links.Remove(there.Back);
        one.Broadcast.Part(there);
        other.Broadcast.Part(there.Back);
    }

    public void Run(Member node) => node.Broadcast.Deliver(Now);

    /// <summary>The nodes that are not frozen exchange all that they have to say.</summary>
    public void Settle()
    {
        for (var isBusy = true; isBusy;)
        {
            Array.ForEach(Array.FindAll(Nodes, static node => !node.IsFrozen), Run);
            isBusy = Nodes.Where(static node => !node.IsFrozen).SelectMany(static node => node.Links)
                .Where(static link => !link.To.IsFrozen && !link.IsSlow).Sum(static link => link.Carry()) > 0;
        }
    }

    /// <summary>Lets time pass for so many checks of the open questions.</summary>
    public void Pass(int checks)
    {
        for (var i = 0; i < checks; i++)
        {
            Now = Now.PlusMs(PubSubQuestions.CheckMs);
            Settle();
        }
    }

    /// <summary>A node and its subscriber, which does not connect again by itself.</summary>
    internal sealed class Member : ISubscribers
    {
        private readonly List<(string Text, Task<string?> Release)> _queue = [];
        private string _channel = "news";
        private string? _seenAtEnd;

        public Member(int number, bool serves = true)
        {
            Hello = new Hello(PeerFrame.ProtocolVersion, new NodeId($"n{number}"), new Incarnation(5), 1, 9, null, null, IsRouter: false);
            Broadcast = new PubSubBroadcast(() => Links);
            if (serves)
            {
                Broadcast.Serve(this, static _ => { });
            }
        }

        public Hello Hello { get; }

        public PubSubBroadcast Broadcast { get; }

        public List<Link> Links { get; } = [];

        public bool IsFrozen { get; set; }

        public List<TimeSpan> Misses { get; } = [];

        public bool IsClosed => Misses.Count > 0 || _queue.Exists(static one => one.Release is { IsCompleted: true, Result: not null });

        /// <summary>What the subscriber has got.</summary>
        public string Seen => _seenAtEnd ?? string.Join(
            ' ', _queue.TakeWhile(static one => one.Release is { IsCompleted: true, Result: null }).Select(static one => one.Text));

        /// <summary>The subscriber connects again, to this channel.</summary>
        public void Subscribe(string channel)
        {
            (_channel, _seenAtEnd) = (channel, null);
            _queue.Clear();
            Misses.Clear();
        }

        public Link LinkTo(Member other) => Links.Single(link => link.To == other);

        public Task<int[]> PublishAsync(params string[] texts) =>
            Broadcast.PublishInOrderAsync([.. texts.Select(static text => Message(text))]).AsTask();

        public static ChannelMessage Message(string text) => new("news"u8.ToArray(), Encoding.ASCII.GetBytes(text));

        /// <summary>Whether it waits no longer for a message that it has published.</summary>
        public bool HasAnswered(string text) => _queue.Single(one => one.Text == text).Release.IsCompleted;

        public int Take(ChannelMessage message, Task<string?> release)
        {
            if (!Ascii.Equals(message.Channel.Span, _channel))
            {
                return 0;
            }

            _queue.Add((Encoding.ASCII.GetString(message.Payload.Span[..Math.Min(9, message.Payload.Length)]), release));
            return IsClosed ? 0 : 1;
        }

        public ReadOnlyMemory<byte> Answer(ReadOnlyMemory<byte> question) => question;

        public void CloseMissed() => _seenAtEnd = IsClosed ? Seen : null;

        public void Miss(string reason, TimeSpan age = default)
        {
            _seenAtEnd = Seen;
            Misses.Add(age);
        }
    }

    /// <summary>One direction of a stream.</summary>
    internal sealed class Link(Member to) : IPublicationStream
    {
        private readonly OutboundQueue _queue = new(maxBytes: 64 << 20);
        private Instant _heard;

        public Member To => to;

        public Link Back { get; set; } = null!;

        /// <summary>Publications stay in flight, although other frames arrive.</summary>
        public bool IsSlow { get; set; }

        public List<PublicationKind> Kinds { get; } = [];

        public Hello Remote => to.Hello;

        public Instant LastHeard => to.IsFrozen ? _heard : _heard = _heard.PlusMs(1);

        public void Enqueue(in Publication publication) => _queue.Add(publication);

        public void FlushIfDirty()
        {
        }

        public bool IsSilent(double ms) => to.IsFrozen;

        /// <summary>Brings one frame to the other side, and returns the number of its publications.</summary>
        public int Carry()
        {
            var publications = _queue.TakeAll().Publications;
            Kinds.AddRange(publications.Select(static publication => publication.Kind));
            publications.ForEach(publication => to.Broadcast.Receive(Back, publication));
            return publications.Count;
        }
    }
}
