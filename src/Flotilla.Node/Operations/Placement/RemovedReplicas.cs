using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Admin;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Primitives;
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

    private readonly Queue<DeletedReplica> _unfinished = new(deletedBefore.Where(static replica => !replica.IsErased));
    private readonly StallTimer<GroupId> _removedFor = new();
    private readonly HashSet<HostedReplica> _staying = [];
    private volatile ShardId[] _stayingShards = [];

    /// <summary>About the bytes of the replicas that will be deleted soon. Any thread.</summary>
    public long DoomedBytes { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>A warning if replicas stay at a node with a zone, since their shards can't return to it. Any thread.</summary>
    public IEnumerable<StatusProblem> Problems => _stayingShards is not [_, ..] shards || cluster.ZoneOf(cluster.Self) is null ? [] :
    [
        new(
            StatusProblem.Warning,
            $"node {cluster.Self} keeps old replicas that may have writes which their shards lack, and takes no copies of these: "
                + $"{string.Join(", ", shards)}. Once you need none of them, remove the node, and start it with an empty data directory",
            ShellLine.Flotilla("remove-node", cluster.Self.Value))
        { Kind = StatusKinds.OldReplicas, Node = cluster.Self.Value },
    ];

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        while (_unfinished.TryDequeue(out var deleted))
        {
            await replicas.Eraser.FinishAsync(deleted, hosted: null, stop);
        }

        var removed = cluster.Table.Shards
            .Where(route => route.Members.Level >= FormatLevel.Placement && !route.Members.Contains(cluster.Self))
            .Select(static route => (Route: route, Hosted: route.Hosted!))
            .Where(static one => one.Hosted is not null)
            .ToList();
        _staying.IntersectWith(removed.Select(static one => one.Hosted));
        _stayingShards = [.. _staying.Select(static hosted => hosted.Genesis.Shard).Order()];
        removed.RemoveAll(one => _staying.Contains(one.Hosted));
        _removedFor.KeepOnly(removed.Select(static one => one.Route.Shard));
        DoomedBytes = removed.Where(one => !LacksCopies(one.Hosted)).Sum(static one => one.Hosted.Status.Bytes);

        var due = removed.FindAll(one => _removedFor.Of(one.Route.Shard, one.Route.Group) >= Timeout);
        var requestedAt = NodeClock.Now;
        var request = new ConfirmRemoval(cluster.Self, cluster.DirectoryOf(cluster.Self));
        var answers = await Task.WhenAll(due.Select(one => client.CallLeaderAsync(one.Route, request)));
        foreach (var ((_, hosted), answer) in due.Zip(answers))
        {
            await FollowAsync(hosted, answer as RemovalVerdictReply, requestedAt, stop);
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

        // Full nodes must not wait for each other to free their space.
        var needsSpace = cluster.TraitsOf(cluster.Self) is { IsFull: true } or { IsCrowded: true };
        return (needsSpace ? route.Voters.Count : survey.Of(route).Working.Count()) < wantedVoters;
    }

    // Clusters that began with the same flags have the same groups. Only the data directories of their nodes differ.
    private bool MayBeOfAnotherCluster(HostedReplica hosted)
    {
        var known = hosted.Members.Members
            .Where(member => member.Id != cluster.Self && !member.Incarnation.IsNone && !cluster.DirectoryOf(member.Id).IsNone)
            .ToList();
        return known.Count > 0 && !known.Exists(member => member.Incarnation == cluster.DirectoryOf(member.Id));
    }

    private async Task FollowAsync(HostedReplica hosted, RemovalVerdictReply? answer, Instant requestedAt, CancellationToken stop)
    {
        var stays = answer?.Verdict == RemovalVerdict.Keep || (answer?.Verdict == RemovalVerdict.Delete && MayBeOfAnotherCluster(hosted));
        if (!stays && answer is { Verdict: RemovalVerdict.Delete, Term: var term, CommitIndex: var committed })
        {
            await replicas.Eraser.DeleteAsync(
                hosted,
                replica =>
                {
                    // A replica that has just started does not know the state of its registers yet.
                    stays = !replica.IsBehind && replica.MustStay(term);

                    // Null keeps the replica. A tombstone, which is what must remain of it, lets the deletion go ahead.
                    return stays || replica.IsBehind || LacksCopies(hosted)
                        ? null
                        : replica.Raft.TombstoneAfter(term, committed, requestedAt);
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
