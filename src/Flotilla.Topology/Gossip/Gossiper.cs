using System.Collections.Immutable;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Topology.Gossip;

/// <summary>The identity of a process in gossip, and limits for its messages.</summary>
/// <param name="ClusterId">The cluster; 0 if not known yet. Then the first cluster id that arrives is used.</param>
/// <param name="Self">This node's id; null for a router, which publishes nothing.</param>
/// <param name="Incarnation">The incarnation of this node's data directory; 0 for a router.</param>
/// <param name="Boot">This node's boot number.</param>
public sealed record GossipOptions(ulong ClusterId, string? Self, ulong Incarnation, ulong Boot)
{
    /// <summary>
    /// The approximate maximum size of a message in bytes. One with a single item may be longer
    /// (<see cref="DescriptorCodec.MaxBytes"/>).
    /// </summary>
    public int MessageBytes { get; init; } = 128 * 1024;

    /// <summary>The approximate maximum size of all replies in one step, in bytes. Later exchanges send the rest.</summary>
    public int StepBytes { get; init; } = 1 << 20;
}

/// <summary>
/// The gossip protocol as a deterministic state machine without I/O. Gossip gives every process a copy of the cluster's metadata: a table
/// with a <i>descriptor</i> (published state) for each shard, a record for each node, and the users.
/// <para>The caller provides time (by calling <see cref="Exchange"/> every second) and randomness, and transports the messages. Messages
/// may be lost, repeated and reordered. Not thread-safe, but its tables are.</para>
/// </summary>
/// <remarks>
/// Changes spread in two ways. They are sent to all known nodes at once. Nodes that miss this learn of them by anti-entropy: each
/// second, each node compares digests with one other node, and both request what they lack (Demers et al., "Epidemic algorithms
/// for replicated database maintenance", PODC 1987). If one node of n has an item, all have it after about log₂ n rounds. If a fraction p
/// of the messages is lost, this takes about 1 / (1 - p)² times as long.
/// <para>An exchange has three messages. A <i>digest</i> has a hash for each bucket of the sender's table. The peer answers with a
/// <i>difference</i>: its items in the buckets that differ. The first node then sends the items that the peer lacks, as <i>news</i>.</para>
/// </remarks>
public sealed class Gossiper
{
    private readonly GossipOptions _options;
    private NodeItem? _ownRecord; // The last record that this process published of its node; null before the first.

    /// <summary>Starts with the items that are already known.</summary>
    /// <param name="options">The identity and limits.</param>
    /// <param name="table">The table from this node's disk; empty at the first start.</param>
    public Gossiper(GossipOptions options, GossipTable table)
    {
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(table);
        ArgumentOutOfRangeException.ThrowIfEqual(options.Self is not null && options.Incarnation == 0, true, nameof(options));
        _options = options;
        ClusterId = options.ClusterId;
        Table = table;
    }

    /// <summary>The cluster; 0 while unknown.</summary>
    public ulong ClusterId { get; private set; }

    /// <summary>All known items.</summary>
    public GossipTable Table { get; private set; }

    /// <summary>Whether this process is a router.</summary>
    public bool IsRouter => _options.Self is null;

    /// <summary>Drops the pages of users and permissions. The next exchange brings those that the peer has.</summary>
    public void ForgetUsers() => Table = GossipTable.Empty.Merge([.. Table.Shards, .. Table.Nodes], out _);

    /// <summary>Drops the descriptors of some shards. The next exchange brings those that the peer has.</summary>
    public void ForgetShards(Func<ShardDescriptor, bool> isDropped) => Table = GossipTable.Empty.Merge(
        [.. Table.Items().Where(item => item is not ShardItem shard || !isDropped(shard.Descriptor))], out _);

    /// <summary>The other known nodes, in order. This process connects to them.</summary>
    public IEnumerable<NodeRecord> Others() => Table.Nodes.Select(n => n.Record).Where(n => n.Node != _options.Self);

    /// <summary>
    /// Publishes the descriptor of a shard that this node leads: stores it, and sends it to all known nodes at once, with new pages of
    /// users and permissions. Call it when this node has become the shard's leader and applied its no-op, and after each change of the
    /// descriptor.
    /// </summary>
    /// <param name="descriptor">The descriptor.</param>
    /// <param name="isUrgent">False if the normal exchanges may spread it, for example for the progress of moves.</param>
    /// <exception cref="ArgumentException">The descriptor breaks a rule.</exception>
    public GossipOutput Publish(ShardDescriptor descriptor, bool isUrgent = true)
    {
        ArgumentNullException.ThrowIfNull(descriptor);
        var step = new Step(this);
        var item = ShardItem.Of(descriptor);
        var containsUsers = descriptor.FormatLevel < DescriptorCodec.AccessPagesLevel; // At later levels, the users are separate items.
        step.Merge(containsUsers ? [item] : [item, .. descriptor.Access.Present]);
        if (Table.Find(item) is ShardItem current && !current.IsSame(item))
        {
            step.Report(new GossipProblem.Superseded(current.Descriptor));
        }

        if (isUrgent)
        {
            step.Broadcast(step.Changed);
        }

        return step.Done();
    }

    /// <summary>
    /// Publishes the record of this node. Call it at the start and after each change. Does nothing if nothing has changed.
    /// </summary>
    public GossipOutput Announce(
        NodeAddresses addresses, bool avoidsLeadership, NodeLoad load = NodeLoad.Untold, NodeTraits traits = default,
        bool isShuttingDown = false)
    {
        var step = new Step(this);
        if (_options.Self is { } self)
        {
            var known = Table.FindNode(self);
            var record = new NodeRecord(
                self,
                _options.Incarnation,
                _options.Boot,
                NodeRecord.FirstRevision(_options.Boot),
                addresses,
                avoidsLeadership,
                load)
            {
                Traits = traits,
                IsShuttingDown = isShuttingDown,
            };
            if (known is not null && record.Revision <= known.Record.Revision)
            {
                // Keep the known revision if the content is unchanged. Otherwise use the next revision.
                record = record with { Revision = known.Record.Revision };
                if (record != known.Record)
                {
                    record = record with { Revision = known.Record.Revision + 1 };
                }
            }

            _ownRecord = record == known?.Record ? known : NodeItem.Of(record);
            step.Merge([_ownRecord]);
            step.Broadcast(step.Changed);
        }

        return step.Done();
    }

    /// <summary>Starts an exchange with a random peer. Call it every second.</summary>
    /// <param name="random">64 new random bits.</param>
    /// <param name="reachable">The peers that can be reached now, without this node; may be empty.</param>
    public GossipOutput Exchange(ulong random, IReadOnlyList<string> reachable)
    {
        ArgumentNullException.ThrowIfNull(reachable);
        if (reachable.Count == 0)
        {
            return GossipOutput.Nothing;
        }

        // Multiplying and keeping the high 64 bits maps the random number evenly to an index.
        var peerIndex = (int)(((UInt128)StableHash.Mix(random) * (ulong)reachable.Count) >> 64);
        var peer = reachable[peerIndex];
        var digest = TableDigest.Of(Table, StableHash.Mix(~random));
        return new GossipOutput([new GossipSend([peer], new GossipMessage.Digest(ClusterId, digest))], [], []);
    }

    /// <summary>Processes a received message.</summary>
    /// <param name="from">The sender, to which replies go.</param>
    /// <param name="message">The message.</param>
    public GossipOutput Receive(string from, GossipMessage message)
    {
        ArgumentNullException.ThrowIfNull(from);
        ArgumentNullException.ThrowIfNull(message);
        var step = new Step(this);
        if (message.ClusterId != 0 && ClusterId != 0 && message.ClusterId != ClusterId)
        {
            step.Report(new GossipProblem.Foreign(from, message.ClusterId));
            return step.Done();
        }

        if (ClusterId == 0)
        {
            ClusterId = message.ClusterId;
        }

        var before = Table;
        switch (message)
        {
            case GossipMessage.Digest(_, var digest):
                step.AnswerDigest(from, digest);
                break;
            case GossipMessage.Difference(_, var bits, var buckets, var items):
                step.Merge(items);
                step.AnswerDifference(from, bits, buckets, items, before);
                break;
            case GossipMessage.News(_, var items):
                step.Merge(items);
                break;
            default:
                throw new ArgumentException($"There is no such message: {message.GetType()}.", nameof(message));
        }

        step.ReassertOwnRecord();
        return step.Done();
    }

    /// <summary>Collects the output of one step.</summary>
    private sealed class Step(Gossiper gossiper)
    {
        private readonly ImmutableArray<GossipSend>.Builder _sends = ImmutableArray.CreateBuilder<GossipSend>();
        private readonly ImmutableArray<GossipProblem>.Builder _problems = ImmutableArray.CreateBuilder<GossipProblem>();

        public IReadOnlyList<GossipItem> Changed { get; private set; } = [];

        public GossipOutput Done() => new(_sends.ToImmutable(), Changed, _problems.ToImmutable());

        public void Report(GossipProblem problem) => _problems.Add(problem);

        public void Merge(IReadOnlyList<GossipItem> items)
        {
            var before = gossiper.Table;
            gossiper.Table = before.Merge(items, out var changed);
            Changed = [.. Changed, .. changed];
            if (gossiper.Table.ShardCount == GossipTable.MaxShards || gossiper.Table.NodeCount == GossipTable.MaxNodes)
            {
                if (items.Any(item => gossiper.Table.Find(item) is null))
                {
                    Report(new GossipProblem.Full());
                }
            }

            if (gossiper.Table.ShardCount > before.ShardCount)
            {
                foreach (var shard in gossiper.Table.Doubled.Except(before.Doubled))
                {
                    Report(new GossipProblem.DoubledShard(shard));
                }
            }
        }

        public void Broadcast(IReadOnlyList<GossipItem> items) => Send([.. gossiper.Others().Select(n => n.Node)], items);

        public void Send(ImmutableArray<string> to, IReadOnlyList<GossipItem> items)
        {
            if (items.Count > 0 && to.Length > 0)
            {
                _sends.Add(new GossipSend(to, new GossipMessage.News(gossiper.ClusterId, [.. items])));
            }
        }

        /// <summary>
        /// Answers a digest with all items of this table in the buckets that differ, split into messages. One step sends a limited number
        /// of bytes. The digest's random salt selects the first bucket, so that no bucket is always left out.
        /// </summary>
        public void AnswerDigest(string to, TableDigest digest)
        {
            var buckets = digest.BucketsThatDifferFrom(gossiper.Table);
            var items = new List<GossipItem>();
            var pending = new PendingMessage(gossiper._options.MessageBytes);
            var bytesLeft = gossiper._options.StepBytes;
            var start = buckets.Count == 0 ? 0 : (int)(digest.Salt % (ulong)buckets.Count);
            for (var n = 0; n < buckets.Count && bytesLeft > 0; n++)
            {
                var bucket = buckets[(start + n) % buckets.Count];
                items.Clear();
                gossiper.Table.AddItemsOf(bucket, digest.Bits, items);
                foreach (var item in items)
                {
                    if (!pending.HasSpaceFor(item))
                    {
                        SendDifference();
                    }

                    bytesLeft -= pending.Add(item);
                }

                pending.Buckets.Add((ushort)bucket);
            }

            // Sent even without items, because it is useful to know that the tables are equal.
            SendDifference();

            void SendDifference()
            {
                pending.Buckets.Sort();
                _sends.Add(new GossipSend(
                    [to],
                    new GossipMessage.Difference(gossiper.ClusterId, digest.Bits, [.. pending.Buckets], [.. pending.Items])));
                pending.Clear();
            }
        }

        /// <summary>
        /// Ends an exchange by sending the items that the peer lacks. These are the items of the differing buckets that this table had
        /// before the peer's message, and that the message neither contained nor replaced. If the peer has split a bucket between two
        /// messages, the items of the first message may be sent back to it once, which is harmless.
        /// </summary>
        public void AnswerDifference(
            string to, int bits, ImmutableArray<ushort> buckets, ImmutableArray<GossipItem> theirs, GossipTable before)
        {
            var ours = new List<GossipItem>();
            foreach (var bucket in buckets)
            {
                before.AddItemsOf(bucket, bits, ours);
            }

            var theirHashes = theirs.Select(item => item.Hash).ToHashSet();
            var pending = new PendingMessage(gossiper._options.MessageBytes);
            var bytesLeft = gossiper._options.StepBytes;
            foreach (var item in ours)
            {
                var peerHasIt = theirHashes.Contains(item.Hash);
                if (peerHasIt || WasReplaced(item))
                {
                    continue;
                }

                if (bytesLeft <= 0)
                {
                    break;
                }

                if (!pending.HasSpaceFor(item))
                {
                    SendNews();
                }

                bytesLeft -= pending.Add(item);
            }

            if (pending.Items.Count > 0)
            {
                SendNews();
            }

            void SendNews()
            {
                _sends.Add(new GossipSend([to], new GossipMessage.News(gossiper.ClusterId, [.. pending.Items])));
                pending.Clear();
            }
        }

        private bool WasReplaced(GossipItem item) => gossiper.Table.Find(item) is not { } current || !current.IsSame(item);

        /// <summary>
        /// Only this node may publish its own record. If the table has a different record of this node, it comes from another process with
        /// the same id, or from before this node's disk was wiped. In both cases this node publishes again, with a higher revision.
        /// </summary>
        public void ReassertOwnRecord()
        {
            if (gossiper._ownRecord is not { } own || gossiper.Table.FindNode(own.Record.Node) is not { } heard || heard.IsSame(own))
            {
                return;
            }

            Report(new GossipProblem.Impostor(heard.Record));

            // The foreign record is replaced within this step, so the caller never sees it as a change.
            Changed = [.. Changed.Where(item => !ReferenceEquals(item, heard))];
            gossiper._ownRecord = NodeItem.Of(own.Record with { Revision = heard.Record.Revision + 1 });
            Merge([gossiper._ownRecord]);
            Broadcast([gossiper._ownRecord]);
        }
    }

    /// <summary>The items of one message, and the buckets that they complete.</summary>
    private sealed class PendingMessage(int maxBytes)
    {
        private int _bytes;

        public List<GossipItem> Items { get; } = [];

        public List<ushort> Buckets { get; } = [];

        public bool HasSpaceFor(GossipItem item) => Items.Count == 0 || _bytes + GossipCodec.LengthOf(item) <= maxBytes;

        /// <summary>Adds an item and returns its size in bytes.</summary>
        public int Add(GossipItem item)
        {
            Items.Add(item);
            var length = GossipCodec.LengthOf(item);
            _bytes += length;
            return length;
        }

        public void Clear()
        {
            Items.Clear();
            Buckets.Clear();
            _bytes = 0;
        }
    }
}
