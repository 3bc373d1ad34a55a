using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>
/// Detects lost pub/sub messages at the receiving node, by their sequence numbers. A Redis subscriber expects every message for as long as
/// it stays connected, so the caller disconnects the subscribers that may have missed one. Not thread-safe.
/// <para>A publisher is the current process of another node, which forwards what its clients publish. A stream is a connection to that
/// process. To report a loss means to return a text with the reason; null means that nothing is missing.</para>
/// </summary>
/// <remarks>
/// <para>Each process numbers its messages from 1. Invariants:</para>
/// <para>1. <b>A process sends each message to a receiver at most once, in the order of the numbers.</b> It chooses one stream for each
/// message, and a later message never takes an earlier stream.</para>
/// <para>2. <b>The numbers reveal messages that are not sent.</b> Each stream begins with the sender's current number, and a queue that
/// drops messages sends the last one's number in their place.</para>
/// <para>3. <b>The receiver's number only grows, and every jump by more than one is reported.</b> A message that arrives late, from a
/// stream that was replaced, has already been reported and is dropped. So while a process is alive and connected, every message has either
/// arrived in order or been reported as missing. This holds for any number of streams, whichever side opened them.</para>
/// <para>The last messages of a process may be lost when it dies, and it can't be asked about them. So a loss is also reported when</para>
/// <para>4. a new process has replaced a node's previous one, even one that was never connected here (the boot number shows that),
/// or</para>
/// <para>5. a node has had no stream for some seconds. It is reported again if the node then returns with a higher number or a new process,
/// because clients may have subscribed meanwhile. A node that was expected at startup counts as absent since then, unless it has been
/// removed.</para>
/// <para>6. A process that has lost all its streams was probably partitioned or frozen. It makes the report of rule 5 early, before it
/// delivers its next message.</para>
/// <para>Nothing is missing if a stream ends and the next one begins with the expected number; after a graceful shutdown, if the process's
/// last number arrived and was the expected one; or from routers, which publish nothing.</para>
/// <para>A stream also begins with the time for which its process has published nothing. Subscribers newer than that have missed nothing
/// from that node, so those that connect while this node is starting usually stay connected.</para>
/// </remarks>
internal sealed class Publishers
{
    /// <summary>How long a node may have no stream. A broken one usually returns within a second.</summary>
    public const double TimeoutMs = 5000;

    private readonly Dictionary<NodeId, Publisher> _known = [];
    private readonly Dictionary<NodeId, Instant> _expected = [];
    private Func<NodeId, bool>? _isGone;

    /// <summary>Whether a process sends and wants published messages.</summary>
    public static bool TakesPart(Hello process) => !process.IsRouter;

    /// <summary>A node that is expected has neither connected nor been reported.</summary>
    public bool ExpectsAny => _expected.Count > 0;

    /// <summary>Registers the nodes that are expected to connect from now on.</summary>
    /// <param name="nodes">The nodes.</param>
    /// <param name="now">The time.</param>
    /// <param name="isGone">
    /// Whether a node has left the cluster, so that its absence is no loss. This is asked only at the timeout, because a node that starts
    /// may learn of a removal only from its log.
    /// </param>
    public void Expect(IEnumerable<NodeId> nodes, Instant now, Func<NodeId, bool>? isGone = null)
    {
        _isGone = isGone;
        foreach (var node in nodes.Where(node => !_known.ContainsKey(node)))
        {
            _expected[node] = now;
        }
    }

    /// <summary>A stream has begun. Returns why messages may be missing, or null.</summary>
    public string? Up(Hello from)
    {
        _expected.Remove(from.Node);
        if (!TakesPart(from))
        {
            return null;
        }

        if (_known.TryGetValue(from.Node, out var known) && known.Process == from.Name)
        {
            known.Streams++;
            known.IsReported = false;
            known.IsPartitioned = false;
            return null;
        }

        // This is a new process (rule 4). It causes no report if its predecessor ended gracefully, with no other process between them. If
        // no predecessor is known here, Take decides when the first publication arrives.
        _known[from.Node] = new Publisher(from) { Streams = 1, HasUnknownPast = known is null && from.BootNumber > 1 };
        var isNothingMissing = known is null || (known.HasEnded && known.IsFollowedBy(from));
        return isNothingMissing ? null : $"node {from.Node} was restarted";
    }

    /// <summary>A stream has ended.</summary>
    public void Down(Hello from, Instant now)
    {
        if (Find(from) is { } known)
        {
            known.Streams--;
            known.StreamEndedAt = now;

            // If that was the last stream to any node, this process is probably partitioned (rule 6).
            if (!known.HasEnded && _known.Values.All(static other => other.Streams == 0))
            {
                foreach (var other in _known.Values)
                {
                    other.IsPartitioned = true;
                }
            }
        }
    }

    /// <summary>A publication has arrived. Returns whether it is a message for the subscribers.</summary>
    /// <param name="from">The process that sent it.</param>
    /// <param name="publication">The publication.</param>
    /// <param name="missing">Why messages before it may be missing, or null.</param>
    public bool Take(Hello from, in Publication publication, out string? missing)
    {
        missing = null;
        if (Find(from) is not { } known)
        {
            return false;
        }

        var isMessage = publication.IsMessage;

        // A message has the next number. Any other publication only repeats the number of the last message that the sender has published.
        var expected = known.Number + (isMessage ? 1UL : 0);
        if (publication.Number < expected)
        {
            return false; // A late arrival from a stream that was replaced.
        }

        var beginsStream = publication.QuietMs > 0; // Only the first publication of a stream has this field.
        if (publication.Number > expected)
        {
            missing = $"messages of node {from.Node} did not arrive"; // Rule 3.
        }
        else if (known.HasUnknownPast && beginsStream)
        {
            missing = $"node {from.Node} was restarted"; // Rule 4.
        }

        known.Number = publication.Number;
        known.HasUnknownPast = false;
        known.HasEnded |= publication.Kind == PublicationKind.Last;
        return isMessage;
    }

    /// <summary>Finds a node that has been away for too long. Call it again until it returns null.</summary>
    public string? FindAbsent(Instant now)
    {
        foreach (var (node, known) in _known)
        {
            if (known is { Streams: 0, HasEnded: false, IsReported: false } && now.MsSince(known.StreamEndedAt) >= TimeoutMs)
            {
                known.IsReported = true;
                return $"node {node} is not connected";
            }
        }

        foreach (var (node, since) in _expected)
        {
            if (now.MsSince(since) >= TimeoutMs)
            {
                _expected.Remove(node);
                if (_isGone?.Invoke(node) != true)
                {
                    return $"node {node} is not connected";
                }
            }
        }

        return null;
    }

    /// <summary>
    /// Applies rule 6; call it before a message is delivered. Reports the nodes that have not reconnected since this process lost all its
    /// streams.
    /// </summary>
    public string? FindUnreachable()
    {
        string? missing = null;
        foreach (var known in _known.Values)
        {
            if (known is { IsPartitioned: true, HasEnded: false, IsReported: false })
            {
                known.IsReported = true;
                missing = "this node has lost its connections to all others";
            }
        }

        return missing;
    }

    private Publisher? Find(Hello from) => _known.TryGetValue(from.Node, out var known) && known.Process == from.Name ? known : null;

    private sealed class Publisher(Hello process)
    {
        public ProcessName Process => process.Name;

        /// <summary>Up to this number, all messages have arrived here or were reported as missing.</summary>
        public ulong Number { get; set; }

        /// <summary>The number of open streams to the process.</summary>
        public int Streams { get; set; }

        /// <summary>When a stream to the process last ended. It matters only while no stream is open.</summary>
        public Instant StreamEndedAt { get; set; }

        /// <summary>Whether the node's absence was already reported.</summary>
        public bool IsReported { get; set; }

        /// <summary>Whether the node has had no stream since this process lost the streams to all nodes.</summary>
        public bool IsPartitioned { get; set; }

        /// <summary>The node had earlier processes, which were never connected here, and this one has sent nothing yet.</summary>
        public bool HasUnknownPast { get; set; }

        /// <summary>Whether the process has announced that it publishes nothing more.</summary>
        public bool HasEnded { get; set; }

        /// <summary>Whether no other process of the node can have been between this one and a later one.</summary>
        public bool IsFollowedBy(Hello next) =>
            // Boot numbers count the starts of one data directory, so a new directory begins with 1.
            next.BootNumber == (next.Incarnation == process.Incarnation ? process.BootNumber + 1 : 1);
    }
}
