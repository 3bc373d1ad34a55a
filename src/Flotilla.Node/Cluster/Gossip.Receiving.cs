using System.Collections.Concurrent;
using Flotilla.Topology.Gossip;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Cluster;

/// <content>Handles messages of other processes, on the gossip worker, because a shard loop must not wait for the lock.</content>
internal sealed partial class Gossip
{
    private const int MaxArrivedBytes = 16 << 20;

    private readonly ConcurrentQueue<(Hello From, ReadOnlyMemory<byte> Bytes)> _arrived = new();
    private long _arrivedBytes;

    /// <summary>The exchanges that have brought no news.</summary>
    public Comparisons Comparisons { get; }

    /// <summary>A message has arrived. If too many wait, it is dropped; later exchanges replace it. Never waits.</summary>
    public void Receive(Hello from, ReadOnlyMemory<byte> bytes)
    {
        if (Volatile.Read(ref _arrivedBytes) < MaxArrivedBytes)
        {
            Interlocked.Add(ref _arrivedBytes, CostOf(bytes));
            _arrived.Enqueue((from, bytes));
            _work.Wake();
        }
    }

    private static int CostOf(ReadOnlyMemory<byte> message) => message.Length + 64; // With the overhead of a queue entry.

    private void HandleArrived()
    {
        // Messages that arrive meanwhile wait for the next call, so that the worker gets to its other work.
        for (var left = _arrived.Count; left > 0 && _arrived.TryDequeue(out var next); left--)
        {
            Interlocked.Add(ref _arrivedBytes, -CostOf(next.Bytes));
            try
            {
                Handle(next.From, next.Bytes);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                // A bad message from another process must not crash this one.
                NodeMetrics.GossipRefused.Add(1);
                Complain(next.From.Node, e.Message);
            }
        }
    }

    private void Handle(Hello from, ReadOnlyMemory<byte> bytes)
    {
        if (!GossipCodec.TryDecode(bytes, out var message, out var problem))
        {
            NodeMetrics.GossipRefused.Add(1);
            Complain(from.Node, problem);
            return;
        }

        if (problem is not null)
        {
            Complain(from.Node, problem);
        }

        lock (_gate)
        {
            message = from.IsRouter ? UnconfirmedShards.OfRouter(message!) : message!;
            if (_unconfirmed.AreOpen && message is GossipMessage.Digest)
            {
                var answer = _unconfirmed.Answer(from, _gossiper.ClusterId, _gossiper.Table);
                HandleOutput(new GossipOutput([new GossipSend([from.Node.Value], answer)], [], []));
                return;
            }

            LostNews.ForgetAfterRecovery(message, _gossiper, _cluster);
            var output = _gossiper.Receive(from.Node.Value, message);
            HandleOutput(output);
            if (message is not GossipMessage.Difference)
            {
                return;
            }

            // A difference answers this node's digest. If it changes nothing, this node knows all that the sender knew.
            Volatile.Write(ref _lastExchangeUs, NodeClock.Now.Microseconds);
            if (output.Changed.Count == 0)
            {
                RebuildTable(isUrgent: _hasRoutingNews);
                Volatile.Write(ref _isCompared, true);
                if (!from.IsRouter)
                {
                    Comparisons.Note(from.Node);
                }
            }
        }
    }
}
