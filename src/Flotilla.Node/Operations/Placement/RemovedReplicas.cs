using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Storage.Identity;
using Flotilla.Topology;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations.Placement;

/// <summary>
/// Deletes the local replicas of shards from which this node was removed. Gossip may be out of date, so it only selects the candidates. The
/// shard's leader must confirm the removal, and the replica then checks that it may be deleted (<c>Raft.Tombstones.cs</c>). A replica stays
/// if it may have writes that its shard lacks, or may belong to another cluster.
/// </summary>
/// <param name="cluster">The members of the shards.</param>
/// <param name="survey">Tells which voters work.</param>
/// <param name="replicas">The replicas here.</param>
/// <param name="client">Asks the leaders.</param>
/// <param name="deletedBefore">The deletions of earlier starts.</param>
/// <param name="wantedVoters">How many voters a shard should have.</param>
/// <param name="log">The log.</param>
internal sealed class RemovedReplicas(
    ClusterState cluster, FleetSurvey survey, LocalReplicas replicas, AdminClient client, IReadOnlyList<DeletedReplica> deletedBefore,
    int wantedVoters, ILogger log)
    : PeriodicTask("the deletion of removed replicas")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    /// <summary>How long a removed replica is kept, so that requests and watches that are under way there can finish.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(3);

    private readonly Queue<DeletedReplica> _unfinishedDeletions = new(deletedBefore.Where(static replica => !replica.IsErased));
    private readonly StallTimer<GroupId> _removedFor = new();
    private readonly HashSet<HostedReplica> _staying = []; // Removed replicas that must not be deleted, and are not asked about again.
    private volatile ShardId[] _stayingShards = [];

    /// <summary>About the bytes of the replicas that will be deleted soon. Any thread.</summary>
    public long DoomedBytes { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>A warning if replicas stay at a node with a zone, since their shards can't return to it. Any thread.</summary>
    public IEnumerable<StatusProblem> Problems
    {
        get
        {
            var shards = _stayingShards;
            if (shards.Length == 0 || cluster.ZoneOf(cluster.Self) is null)
            {
                return [];
            }

            var text =
                $"node {cluster.Self} keeps old replicas that may have writes which their shards lack, and takes no copies of these: "
                + $"{string.Join(", ", shards)}. Once you need none of them, remove the node, and start it with an empty data directory";
            var command = ShellLine.Flotilla("remove-node", cluster.Self.Value);
            return [new(StatusProblem.Warning, text, command) { Kind = StatusKinds.OldReplicas, Node = cluster.Self.Value }];
        }
    }

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        while (_unfinishedDeletions.TryDequeue(out var deleted))
        {
            await replicas.Eraser.FinishAsync(deleted, hosted: null, stop);
        }

        // The candidates for deletion: local replicas of shards that, according to gossip, no longer have this node as a member.
        var removed = cluster.Table.Shards
            .Where(route => !route.Members.Contains(cluster.Self))
            .Select(static route => (Route: route, Hosted: route.Hosted!))
            .Where(static candidate => candidate.Hosted is not null)
            .ToList();
        _staying.IntersectWith(removed.Select(static candidate => candidate.Hosted));
        _stayingShards = [.. _staying.Select(static hosted => hosted.Genesis.Shard).Order()];
        removed.RemoveAll(candidate => _staying.Contains(candidate.Hosted));
        _removedFor.KeepOnly(removed.Select(static candidate => candidate.Route.Shard));
        DoomedBytes = removed.Where(candidate => !LacksCopies(candidate.Hosted)).Sum(static candidate => candidate.Hosted.Status.Bytes);

        var due = removed.FindAll(candidate => _removedFor.Of(candidate.Route.Shard, candidate.Route.Group) >= Timeout);
        var requestedAt = NodeClock.Now;
        var request = new ConfirmRemoval(cluster.Self, cluster.DirectoryOf(cluster.Self));
        var answers = await Task.WhenAll(due.Select(candidate => client.CallLeaderAsync(candidate.Route, request)));
        foreach (var ((_, hosted), answer) in due.Zip(answers))
        {
            await ApplyVerdictAsync(hosted, answer as RemovalVerdictReply, requestedAt, stop);
        }

        return Period;
    }

    // While a shard has too few working voters, a removed replica is better than none if another disk is lost.
    private bool LacksCopies(HostedReplica hosted)
    {
        if (cluster.Table.Of(hosted.Genesis.Shard) is not { } route)
        {
            return false;
        }

        // A node that is short of space counts all voters, working or not. Otherwise full nodes would wait for each other to free space.
        var needsSpace = cluster.TraitsOf(cluster.Self) is { IsFull: true } or { IsCrowded: true };
        var copies = needsSpace ? route.Voters.Count : survey.Of(route).Working.Count();
        return copies < wantedVoters;
    }

    // Clusters that began with the same flags have the same Raft group ids, and differ only in the data directories of their nodes. So a
    // replica is suspect if it knows all its peers under other directories than this cluster does.
    private bool MayBeOfAnotherCluster(HostedReplica hosted)
    {
        var known = hosted.Members.Members
            .Where(member => member.Id != cluster.Self && !member.Incarnation.IsNone && !cluster.DirectoryOf(member.Id).IsNone)
            .ToList();
        return known.Count > 0 && !known.Exists(member => member.Incarnation == cluster.DirectoryOf(member.Id));
    }

    /// <summary>Deletes or keeps a replica, as its leader has answered. Without a verdict, the next tick asks again.</summary>
    private async Task ApplyVerdictAsync(HostedReplica hosted, RemovalVerdictReply? answer, Instant requestedAt, CancellationToken stop)
    {
        if (answer is not { Verdict: RemovalVerdict.Keep or RemovalVerdict.Delete })
        {
            return;
        }

        var stays = answer.Verdict == RemovalVerdict.Keep || MayBeOfAnotherCluster(hosted);
        if (!stays)
        {
            await replicas.Eraser.DeleteAsync(
                hosted,
                replica =>
                {
                    // Returning null keeps the replica. Returning a tombstone, which is what must remain of the replica, deletes it.
                    if (replica.IsBehind)
                    {
                        return null; // The replica has just started, and does not know yet which writes it holds.
                    }

                    stays = replica.MustStay(answer.Term);
                    return stays || LacksCopies(hosted) ? null : replica.Raft.TombstoneAfter(answer.Term, answer.CommitIndex, requestedAt);
                },
                stop);
        }

        if (stays)
        {
            _staying.Add(hosted);
            log.RemovedReplicaStays(hosted.Genesis.Shard);
        }
    }
}
