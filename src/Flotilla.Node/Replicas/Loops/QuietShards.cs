using Flotilla.Raft;
using Flotilla.Raft.Quiet;
using Flotilla.Raft.Quorum;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Watches over the quiet replicas of one shard loop, on its thread. An idle Raft group becomes quiet: it stops its own heartbeats and
/// timers, so that many idle shards cost almost nothing.
/// <para>This class sends one heartbeat for the whole loop instead. It wakes quiet followers when the heartbeats of their leader's loop are
/// missing, and quiet leaders when those of a majority are. <see cref="QuietGroups{T}"/> has the rules.</para>
/// </summary>
/// <param name="self">This node.</param>
/// <param name="options">The times of the groups.</param>
/// <param name="loop">The loop's number.</param>
/// <param name="heard">The heartbeats from other nodes.</param>
/// <param name="beat">Sends a heartbeat of this loop to nodes; may drop it. It must not keep the list.</param>
internal sealed class QuietShards(NodeId self, RaftOptions options, uint loop, HeardPulses heard, Action<IReadOnlyList<NodeId>, uint> beat)
{
    private readonly QuietGroups<HostedReplica> _groups = new(self, options);
    private readonly List<NodeId> _recipients = [];

    /// <summary>The time of the next <see cref="Tick"/>.</summary>
    public Instant NextDeadline => _groups.NextDeadline;

    /// <summary>See <see cref="QuietGroups{T}.ElectionTimeoutMs"/>.</summary>
    public int ElectionTimeoutMs
    {
        set => _groups.ElectionTimeoutMs = value;
    }

    /// <summary>Call it before a replica gets a message. A quiet replica may have to answer whether its leader is alive.</summary>
    public void BeforeMessage(HostedReplica hosted)
    {
        var raft = hosted.Replica.Raft;
        if (raft is { IsQuiet: true, Role: Role.Follower } && heard.Last(raft.Leader, raft.LeaderPulse) is { } at)
        {
            raft.LeaderWasHeard(at);
        }
    }

    /// <summary>Call it after a replica was stepped.</summary>
    public void Note(HostedReplica hosted, Instant now)
    {
        var quietBefore = _groups.Count;
        _groups.Note(hosted, hosted.Replica.Raft, now);
        var hasWoken = _groups.Count < quietBefore;
        if (hasWoken)
        {
            // To measure the duration of a failover, the replica must know until when its shard had a leader.
            hosted.News.WasLedAt(LedUntil(hosted.Replica.Raft, now));
        }

        UpdateMetric(quietBefore);
    }

    /// <summary>A replica was deleted because its shard is retired, so its leader need not be watched.</summary>
    public void Forget(HostedReplica hosted)
    {
        var quietBefore = _groups.Count;
        _groups.Forget(hosted);
        UpdateMetric(quietBefore);
    }

    /// <summary>Sends heartbeats, and wakes the replicas whose leader is silent.</summary>
    /// <param name="now">The time.</param>
    /// <param name="replicas">The number of the loop's replicas, quiet or not.</param>
    /// <param name="touch">Makes the loop flush a replica that was woken.</param>
    public void Tick(Instant now, int replicas, Action<HostedReplica> touch)
    {
        if (now < _groups.NextDeadline)
        {
            return;
        }

        _recipients.Clear();
        if (_groups.TakeBeat(now, someAreAwake: _groups.Count < replicas, _recipients))
        {
            beat(_recipients, loop);
        }

        // Pass on the heartbeats that have arrived: those of the leaders' loops for quiet followers, and those of nodes for quiet leaders.
        foreach (var (node, pulse) in _groups.Sources)
        {
            if (heard.Last(node, pulse) is { } at)
            {
                _groups.Heard(node, pulse, at);
            }
        }

        foreach (var node in _groups.Peers)
        {
            if (heard.Last(node) is { } at)
            {
                _groups.Heard(node, at);
            }
        }

        WakeFollowers(_groups.TakeSilent(now), now, touch);

        // These are the quiet leaders that no longer hear a majority.
        foreach (var hosted in _groups.TakeForlorn(now))
        {
            touch(hosted);
            hosted.Replica.Raft.QuorumIsSilent(now);
        }
    }

    /// <summary>A node has connected. If it was restarted, this wakes the replicas that relied on its earlier process.</summary>
    public void NodeConnected(Hello process, Instant now, Action<HostedReplica> touch) =>
        WakeFollowers(_groups.TakeOutlived(process.Node, process.Incarnation, process.BootNumber), now, touch);

    /// <summary>The loop has ended, so none of its replicas counts as quiet.</summary>
    public void End() => NodeMetrics.QuietReplicas.Add(-_groups.Count);

    /// <summary>When a replica that was quiet until now had last heard from its leader's loop, or from a majority if it leads.</summary>
    private Instant LedUntil(Raft.Raft raft, Instant now)
    {
        if (raft.Role != Role.Leader)
        {
            return OrLongAgo(heard.Last(raft.Leader, raft.LeaderPulse));
        }

        var lastHeartbeats = raft.Configuration.Voters.Select(voter => voter == self ? now : OrLongAgo(heard.Last(voter)));
        return Majority.Reached<Instant>([.. lastHeartbeats]);

        static Instant OrLongAgo(Instant? time) => time ?? new Instant(long.MinValue / 2);
    }

    private void UpdateMetric(int quietBefore)
    {
        if (_groups.Count != quietBefore)
        {
            NodeMetrics.QuietReplicas.Add(_groups.Count - quietBefore);
        }
    }

    private static void WakeFollowers(IReadOnlyList<HostedReplica> followers, Instant now, Action<HostedReplica> touch)
    {
        foreach (var hosted in followers)
        {
            touch(hosted);
            hosted.Replica.Raft.LeaderIsSilent(now);
        }
    }
}
