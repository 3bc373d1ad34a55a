using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Finds the shards that do not answer this node, and for how long. A missing leader or majority is only a reason to probe: another node
/// may forward requests, and in mode async one replica is enough. One task calls <see cref="Check"/>; any thread may call the rest.
/// </summary>
/// <remarks>Time is counted in polls, so a pause of this process does not count as an outage of a shard.</remarks>
/// <param name="cluster">The shards and nodes.</param>
/// <param name="probe">Reads from a shard as a client would. Its result says whether the shard has answered.</param>
/// <param name="requestTimeoutMs">How long a request waits for a shard.</param>
internal sealed class Outages(ClusterState cluster, Func<ShardRoute, Task<bool>> probe, double requestTimeoutMs)
{
    /// <summary>The time between two polls.</summary>
    public const int PollIntervalMs = 500;

    /// <summary>An upper bound for the duration of a failover, even with a split vote.</summary>
    private const int FailoverMs = 3000;

    private volatile Dictionary<ShardRoute, Outage> _outages = []; // Replaced as a whole; never modified once assigned.

    /// <summary>Whether some shard did not answer at the last poll.</summary>
    public bool Any => _outages.Count > 0;

    /// <inheritdoc cref="IShardProbes.CanServe"/>
    public bool CanServe => cluster.Table.Shards.Any(route => !route.Slots.IsEmpty && !IsSilentFor(route, FailoverMs));

    /// <summary>The shard does not answer at present.</summary>
    public bool IsSilent(ShardRoute? route) => IsSilentFor(route, 0);

    /// <summary>The shard has been silent for a second longer than a request waits. So the next one would wait in vain, too.</summary>
    public bool IsDown(ShardRoute? route) => IsSilentFor(route, Math.Max(FailoverMs, requestTimeoutMs + 1000));

    /// <summary>The answer for a shard that <see cref="IsDown"/>.</summary>
    public static Outcome RefusalFor(ShardRoute route) =>
        Outcome.Of(ResultCode.NoQuorum, $"shard {route.Shard} is down; nothing was written");

    /// <summary>Probes the shards that lack a leader or a majority.</summary>
    public void Check()
    {
        var outages = new Dictionary<ShardRoute, Outage>();
        foreach (var route in cluster.Table.Shards.Where(IsInTrouble))
        {
            var known = _outages.GetValueOrDefault(route);
            var isProbing = known is { Probe.IsCompleted: false };
            if (known is null || known.HasEnded)
            {
                outages[route] = new Outage(0, probe(route));
            }
            else
            {
                var runningProbe = isProbing ? known.Probe : probe(route);
                outages[route] = new Outage(known.Ms + PollIntervalMs, runningProbe);
            }
        }

        _outages = outages;
    }

    private bool IsSilentFor(ShardRoute? route, double ms)
    {
        if (route is null || !_outages.TryGetValue(route, out var outage))
        {
            return false;
        }

        // The shard may have recovered since the last poll.
        return outage.Ms >= ms && !outage.HasEnded && IsInTrouble(route);
    }

    /// <summary>This process sees no leader or no majority of a shard.</summary>
    public bool IsInTrouble(ShardRoute route)
    {
        if (route.Slots.IsEmpty)
        {
            return false;
        }

        var leader = route.Leader.Leader;
        var hasLeader = !leader.IsNone && cluster.IsAlive(leader);
        return !hasLeader || route.Voters.Count(cluster.IsAlive) <= route.Voters.Count / 2;
    }

    /// <summary>How long a shard has not answered, and its latest probe. The outage has ended once a probe succeeds.</summary>
    private sealed record Outage(long Ms, Task<bool> Probe)
    {
        public bool HasEnded => Probe is { IsCompletedSuccessfully: true, Result: true };
    }
}
