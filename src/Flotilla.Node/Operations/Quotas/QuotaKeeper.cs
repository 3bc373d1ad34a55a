using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Quotas;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Operations.Quotas;

/// <summary>
/// Connects the quotas of the local replicas to the rest of the cluster. The task is idle while there is no quota.
/// <para>It gives each replica the newest table of quotas, and the size limit that the voters' disks allow for caches. When a replica asks
/// for it, the task confirms with the shard that stores the quotas that the table is current. It also sends the reads that a follower has
/// served to the leader, which chooses the records to evict.</para>
/// </summary>
internal sealed class QuotaKeeper(ClusterState cluster, ClusterAccess access, AdminClient client, DiskMonitor disk)
    : PeriodicTask("the upkeep of quotas")
{
    private static readonly TimeSpan Period = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1);

    private readonly UserChanges _document = new(access);
    private readonly Dictionary<ShardRoute, Task> _readReports = [];
    private Task _confirming = Task.CompletedTask;

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var table = cluster.Quotas();
        var routes = cluster.Table.Shards.Where(route => route.Hosted is { Status: var status } && HasQuotaWork(status, table)).ToList();
        if (table.HasCaches && disk.UsableSpace < disk.RecordSpace / 2)
        {
            disk.Wake(); // Caches can fill the remaining space within a second.
        }

        var visits = (await Task.WhenAll(routes.Select(route => VisitAsync(route, table)))).OfType<Visit>().ToList();

        // Send each follower's reads to its leader, one report per shard at a time. Only finished reports are awaited, to pass their
        // exceptions on, so a silent leader holds up nothing else.
        foreach (var (route, _) in _readReports.Where(static report => report.Value.IsCompleted).ToList())
        {
            await _readReports[route];
            _readReports.Remove(route);
        }

        foreach (var visit in visits.Where(visit => visit.Reads.Length > 0 && !_readReports.ContainsKey(visit.Route)))
        {
            _readReports[visit.Route] = client.CallLeaderAsync(visit.Route, new NoteReads(visit.Reads));
        }

        // One confirmation runs at a time. Awaiting the finished one only passes its exception on.
        if (_confirming.IsCompleted)
        {
            await _confirming;
            var needConfirmation = visits.FindAll(visit => visit.Unconfirmed is not null || visit.Table.Version > table.Version);
            _confirming = ConfirmAsync(needConfirmation);
        }

        return routes.Count == 0 ? Timeout : Period;
    }

    private static bool HasQuotaWork(ReplicaStatus replica, QuotaTable table) =>
        replica.Quotas.Count > 0 || (replica.Role == Role.Leader && replica.QuotaVersion != table.Version);

    private Task<Visit?> VisitAsync(ShardRoute route, QuotaTable table)
    {
        var voters = route.Voters.Where(cluster.IsAlive).Select(voter => cluster.TraitsOf(voter) ?? default).ToList();
        var diskLimit = CacheCapacity.LimitOf(voters, majority: (route.Voters.Count / 2) + 1);
        return route.Hosted is { } local
            ? local.RunOnLoopAsync<Visit?>((replica, _) => UpdateAndReport(replica), otherwise: null, Timeout)
            : Task.FromResult<Visit?>(null);

        Visit UpdateAndReport(Replica replica)
        {
            replica.Quotas.DiskLimit = diskLimit;
            replica.Quotas.IsDiskShort = disk.IsShort;

            // A joining shard gets no quotas yet: it must first adopt the replication mode of the other shards, which quotas could forbid.
            if (replica.Ownership.State is ShardState.Active or ShardState.Leaving)
            {
                replica.Quotas.Follow(table);
            }

            return new Visit(route, replica.Ownership.Quotas, replica.Quotas.Unconfirmed, replica.Quotas.TakeReads());
        }
    }

    private async Task ConfirmAsync(List<Visit> visits)
    {
        if (visits.Count == 0 || !await access.ConfirmAsync(NodeClock.Now.PlusMs(Timeout.TotalMilliseconds)))
        {
            return;
        }

        var table = cluster.Quotas();
        foreach (var visit in visits.Where(static visit => visit.Unconfirmed is not null))
        {
            visit.Route.Hosted?.Tell((replica, _) => replica.Quotas.Confirm(visit.Unconfirmed!, table));
        }

        // A shard's log may have a newer table than the cluster's document of users and quotas. The document then adopts that table.
        var newest = visits.Select(static visit => visit.Table).MaxBy(static known => known.Version);
        if (newest is not null && newest.Version > table.Version)
        {
            _ = await _document.AdoptQuotasAsync(newest, Timeout);
        }
    }

    /// <summary>What a replica has reported about its quotas.</summary>
    /// <param name="Route">The replica's shard.</param>
    /// <param name="Table">The table in the replica's log.</param>
    /// <param name="Unconfirmed">The replica's period as leader, if it waits for a confirmation that the table is current.</param>
    /// <param name="Reads">The reads that its leader should know of.</param>
    private sealed record Visit(ShardRoute Route, QuotaTable Table, Tenure? Unconfirmed, byte[] Reads);
}
