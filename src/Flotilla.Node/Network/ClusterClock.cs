using Flotilla.Raft;
using Flotilla.Shards.Hosting;

namespace Flotilla.Node.Network;

/// <summary>
/// The wall time that a majority of this process and the connected nodes agrees on, or else this process's own. Tokens and issued
/// idempotency keys use it, so that a process with a wrong clock serves its clients like the others. Thread-safe.
/// </summary>
/// <param name="self">This process.</param>
/// <param name="transport">The streams, which measure the clocks.</param>
internal sealed class ClusterClock(NodeId self, PeerTransport transport) : TimeProvider
{
    private readonly Lock _gate = new();
    private volatile Measurement _last = new(PeerClocks.None, OwnOriginMs: 0, default);

    /// <summary>The clocks of the connected nodes. The object is replaced whenever one of them, or the local clock, has changed.</summary>
    public PeerClocks Peers => _last.Peers;

    /// <summary>The result of the last comparison.</summary>
    public ClockVote Vote => _last.Vote;

    /// <inheritdoc/>
    public override DateTimeOffset GetUtcNow()
    {
        var own = Machine.Current.GetUtcNow();
        var last = _last;
        if (last.Vote.Agreement != ClockAgreement.Agreed || last.Peers.OriginsMs.Count == 0)
        {
            return own;
        }

        // Clocks are compared by their origins: the wall time at which this process's monotonic clock was zero. The local origin is
        // computed again here, because the local wall clock may have been set since the comparison.
        var behindMs = last.Vote.OriginMs - new ClockReading(NodeClock.Now, own.ToUnixTimeMilliseconds()).OriginMs;
        return Math.Abs(behindMs) <= PeerClocks.ToleranceMs ? own : own.AddMilliseconds(behindMs);
    }

    /// <summary>Takes the latest measurements of the streams.</summary>
    public void Refresh()
    {
        lock (_gate)
        {
            var originsMs = new Dictionary<NodeId, long>();
            foreach (var link in transport.Links)
            {
                if (link is { IsRouter: false, Session.Clock.OriginMs: { } originMs })
                {
                    originsMs[link.Peer] = originMs;
                }
            }

            // A new PeerClocks object makes the event loops flush all their replicas, so keep the old one if the changes are only noise.
            var ownOriginMs = NodeClock.Read().OriginMs;
            var known = _last.Peers.OriginsMs;
            var isSame = IsClose(ownOriginMs, _last.OwnOriginMs) && originsMs.Count == known.Count
                && originsMs.All(peer => known.TryGetValue(peer.Key, out var knownMs) && IsClose(peer.Value, knownMs));
            if (!isSame)
            {
                var peers = new PeerClocks(originsMs);
                _last = new Measurement(peers, ownOriginMs, peers.Vote([self, .. originsMs.Keys], self, ownOriginMs));
            }
        }
    }

    private static bool IsClose(long oneMs, long otherMs) => Math.Abs(oneMs - otherMs) <= PeerClocks.NoiseMs / 2;

    private sealed record Measurement(PeerClocks Peers, long OwnOriginMs, ClockVote Vote);
}
