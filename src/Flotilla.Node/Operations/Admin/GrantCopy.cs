using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Asks a node whether it accepts a copy of a shard now. The reply is done, busy for now, or refused for this shard.
/// <see cref="Placement.Placer"/> sends the request, at the shard's leader.
/// </summary>
/// <param name="Node">The node that should get the copy.</param>
/// <param name="Directory">The data directory of that node.</param>
/// <param name="BelievedReplicas">How many replicas the sender believes the node to have. The node declines if it has more.</param>
internal sealed record GrantCopy(NodeId Node, Incarnation Directory, int BelievedReplicas) : AdminRequest
{
    /// <inheritdoc/>
    public override Receiver Receiver => Receiver.Node;

    /// <inheritdoc/>
    public override async Task<AdminReply> HandleAsync(AdminContext context) =>
        new(await context.Services.Grants.DecideAsync(context.Shard, this, context.Timeout));
}

/// <summary>
/// Makes the final decision on which replica copies this node accepts. Leaders decide independently and on stale counts, so without this
/// they would all choose the emptiest node. It only prevents wasted copies; correctness does not depend on it. Thread-safe.
/// </summary>
/// <remarks>One shard has the grant at a time. Its leader renews it while the copy advances.</remarks>
internal sealed class CopyGrants(ClusterState cluster, FleetSurvey survey)
{
    private const double LapsesAfterMs = 3000;

    private readonly Lock _gate = new();
    private readonly List<(ShardRoute Route, Instant At)> _recentGrants = [];

    /// <summary>Gives a shard the grant or renews it, if possible.</summary>
    public async Task<ChangeCode> DecideAsync(ShardId shard, GrantCopy request, TimeSpan timeout)
    {
        var self = cluster.Self;
        var table = cluster.Table;
        if (request.Directory != cluster.DirectoryOf(self) || table.Of(shard) is not { } route || cluster.AvoidsLeadershipHere)
        {
            return ChangeCode.Busy;
        }

        // This node may still have a replica from an earlier membership, which is kept for the operator. A new copy would overwrite that
        // replica, or conflict with it.
        if (route.Hosted is { } old && !route.Members.Contains(self)
            && await old.RunOnLoopAsync((replica, _) => replica.MustStay(route.Leader.Term), otherwise: false, timeout))
        {
            return ChangeCode.Refused;
        }

        // Copies that are arriving count, and replicas that are moving away do not.
        var replicasHere = table.Shards.Count(other => other.Members.Learners.Contains(self)
            || (other.Voters.Contains(self) && !other.Members.Moving.Contains(self)));
        lock (_gate)
        {
            _recentGrants.RemoveAll(static grant => NodeClock.Now.MsSince(grant.At) >= LapsesAfterMs);
            var others = _recentGrants.Select(static grant => grant.Route).Where(other => other != route).ToList();

            // Another shard still has the grant if its copy has not become a voter here yet.
            var isTaken = others.Exists(other => !other.Voters.Contains(self));

            var mayLackSpace = !route.Members.Contains(self) && MayLackSpaceAfter(others);
            if (isTaken || mayLackSpace || replicasHere > request.BelievedReplicas)
            {
                return ChangeCode.Busy;
            }

            _recentGrants.RemoveAll(grant => grant.Route == route);
            _recentGrants.Add((route, NodeClock.Now));
            return ChangeCode.Done;
        }
    }

    // The leader does not know yet how much free space the latest copies have taken. The next copy may be as large again, so the space
    // must suffice for twice their size.
    private bool MayLackSpaceAfter(List<ShardRoute> latestCopies)
    {
        if (cluster.TraitsOf(cluster.Self) is not { Zone: not null } traits)
        {
            return false;
        }

        var copiedBytes = latestCopies.Sum(static route => route.Hosted?.Status.Bytes ?? 0);
        return 2 * copiedBytes > survey.RecordBytesIn(traits.SpareBytes);
    }
}
