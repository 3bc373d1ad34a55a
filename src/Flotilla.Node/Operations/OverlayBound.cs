using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas;
using Flotilla.Raft;

namespace Flotilla.Node.Operations;

/// <summary>
/// Limits the memory that writes in the leaderless modes (quorum and async) take on this node (docs/internals/registers.md). In these modes
/// a shard keeps new writes in an overlay: a table in memory on top of the records from its log. The period in which one overlay grows is a
/// register epoch. Ending the epoch moves the overlay's writes into the log, and frees the memory.
/// <para>Above half of the limit, the shard with the largest overlay must end its epoch and begin a new one. Above three quarters, every
/// shard with an overlay must. This task asks the leaders to do so, since they may be on nodes that have enough memory. If that does not
/// help, as in mode async while a voter is down, clients' writes are refused at the limit.</para>
/// </summary>
/// <param name="node">This node.</param>
/// <param name="maxBytes">The limit in bytes.</param>
/// <param name="replicas">The replicas here. They refuse writes to registers while there is no memory.</param>
/// <param name="cluster">Knows their leaders.</param>
/// <param name="client">Sends requests to those leaders.</param>
internal sealed class OverlayBound(
    NodeId node,
    long maxBytes,
    LocalReplicas replicas,
    ClusterState cluster,
    AdminClient client)
    : PeriodicTask("the check of writes in modes quorum and async")
{
    /// <summary>Bytes that a key takes besides its own and its value's: version, expiry, and its place in the tree.</summary>
    private const int BytesPerKey = 64;

    private const double RenewalForSpaceEveryMs = 10_000;

    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan PauseWhileOverlaysGrow = TimeSpan.FromMilliseconds(50);

    private Instant _nextRenewalForSpaceAt;

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var overlays = replicas.Host.Replicas
            .Select(static hosted => (hosted.Genesis.Shard, hosted.Status.Epoch))
            .Where(static overlay => overlay.Epoch is { Keys: > 0 })
            .Select(static overlay => (
                overlay.Shard,
                overlay.Epoch!.Epoch,
                Bytes: overlay.Epoch.Bytes + (overlay.Epoch.Keys * BytesPerKey)))
            .OrderByDescending(static overlay => overlay.Bytes)
            .ToArray();
        var totalBytes = overlays.Sum(static overlay => overlay.Bytes);
        replicas.NoRegisterWritesBecause = totalBytes < maxBytes ? null
            : $"writes in the modes quorum and async that are not in a shard's log yet take {maxBytes >> 20} MiB of memory "
                + $"at node {node}, which is the limit. Nothing was written. Once all replicas answer, these writes go into "
                + "the logs, and writing resumes";

        // A delete frees disk space only after its epoch has ended. So on a nearly full disk, all epochs are renewed from time to time.
        var isDiskNearlyFull = replicas is { NoWritesBecause: not null, IsFull: false };
        var needsSpace = isDiskNearlyFull && NodeClock.Now >= _nextRenewalForSpaceAt && totalBytes > 0;
        if (needsSpace)
        {
            _nextRenewalForSpaceAt = NodeClock.Now.PlusMs(RenewalForSpaceEveryMs);
        }

        // The overlays are sorted by size, with the largest first.
        var renewsAll = needsSpace || totalBytes > maxBytes / 4 * 3;
        var largestIfDue = totalBytes > maxBytes / 2 ? overlays[..1] : [];
        var due = renewsAll ? overlays : largestIfDue;
        await Task.WhenAll(due.Select(overlay => cluster.Table.Of(overlay.Shard) is { } route
            ? client.CallLeaderAsync(route, new RenewEpoch(overlay.Epoch))
            : Task.CompletedTask));
        return totalBytes > maxBytes / 8 ? PauseWhileOverlaysGrow : Pause;
    }
}
