using System.Collections.Concurrent;
using Flotilla.Contracts;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Shards;
using Flotilla.Storage.Identity;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations;

/// <summary>
/// Detects that this node's data directory was rolled back (restored from an old copy, for example) or belongs to another cluster, and
/// replaces the directory. All replicas share the disk, so it is enough that one replica detects the problem.
/// <para>A promise is what a node has acknowledged to its peers (<c>Raft.Promises.cs</c>). A node that has less than it promised was rolled
/// back. So this task also stores the promises of other nodes to the replicas here.</para>
/// </summary>
/// <remarks>
/// The node first has itself removed, as <c>remove-node</c> does. Leaders agree only while the other voters can continue, so
/// nothing is replaced if a majority has such directories. Once the directory is a member of no shard, the node restarts with an
/// empty one and is added again. In mode async a replica may hold the only copy of a write, so there an operator decides.
/// </remarks>
/// <param name="self">This node.</param>
/// <param name="files">The files for promises and detected rollbacks.</param>
/// <param name="host">The replicas.</param>
/// <param name="transport">The other nodes.</param>
/// <param name="cluster">The members of the shards.</param>
/// <param name="changes">Sends commands to the shards' leaders.</param>
/// <param name="gossip">Tells the other nodes that this one should be added to no shard.</param>
/// <param name="log">The log.</param>
internal sealed class RollbackMonitor(
    NodeId self, RollbackFiles files, ReplicaHost host, PeerTransport transport, ClusterState cluster, IClusterChanges changes,
    Gossip gossip, ILogger log)
    : PeriodicTask("the check of the data directory")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);
    private const int ChecksUntilForeign = 10; // Enough for the node that is the member to return from a restart.

    private readonly ConcurrentDictionary<GroupId, IReadOnlyList<KnownPromise>> _promises = [];
    private readonly Dictionary<GroupId, (Term Term, LogIndex Commit)> _collectedAt = [];
    private readonly Complaints _warned = new();
    private volatile bool _hasUnsavedPromises;
    private volatile string? _reason = files.Reason; // Why the directory can't be trusted; null while it can.
    private volatile string? _obstacle; // What keeps the directory from being replaced; null if nothing does.
    private bool _hasReported;
    private int _foreignChecks;

    /// <summary>The problem, for an operator; null if there is none.</summary>
    public string? Warning => _reason is not { } reason ? null
        : $"the data directory {reason}. So this node neither votes nor acknowledges. "
            + (_obstacle ?? "It is being removed from its shards, and restarts with an empty directory; the old data are kept");

    /// <summary>Stores the last promises. Call it after this task and the loops have ended, because they use the same files.</summary>
    public void KeepAtEnd()
    {
        foreach (var hosted in host.Replicas)
        {
            _promises[hosted.Genesis.Group] = hosted.Replica.Raft.Promises;
        }

        _hasUnsavedPromises = true;
        SavePromises();
    }

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        SavePromises();
        foreach (var hosted in host.Replicas)
        {
            CollectPromises(hosted);
        }

        foreach (var warning in OtherDirectories.Warnings(host.Replicas, transport.Links).Select(static problem => problem.ToString()))
        {
            if (_warned.IsDue(warning, NodeClock.Now))
            {
                log.MetAnotherDirectory(warning);
            }
        }

        // The first reason that is found stays. A rollback that a replica has detected comes before the check for another cluster.
        _reason ??= host.Replicas
            .Select(static hosted => hosted.Status.Rollback?.ToString())
            .FirstOrDefault(static reason => reason is not null);
        _reason ??= CheckForeign();
        if (_reason is { } found)
        {
            StepAside(found);
            await LeaveAsync(found, stop);
        }

        return Period;
    }

    private bool IsForeign => _foreignChecks >= ChecksUntilForeign;

    /// <summary>
    /// Counts one more check, and returns why the directory is another cluster's, or null. Several checks in a row must agree, because
    /// nodes come and go.
    /// </summary>
    private string? CheckForeign()
    {
        var reason = OtherDirectories.Refusal(host.Replicas, transport.Links);
        _foreignChecks = reason is null ? 0 : _foreignChecks + 1;
        return IsForeign ? reason : null;
    }

    /// <summary>
    /// Asks a replica for the promises that it knows, if its log has changed lately. In the modes quorum and async (a register epoch),
    /// writes do not change the log, so then it always asks.
    /// </summary>
    private void CollectPromises(HostedReplica hosted)
    {
        var group = hosted.Genesis.Group;
        var position = (hosted.Status.Term, hosted.Status.CommitIndex);
        var isLogUnchanged = _collectedAt.TryGetValue(group, out var before) && before == position;
        var isInLeaderlessMode = hosted.Status.Epoch is not null;
        if (isLogUnchanged && !isInLeaderlessMode && _promises.GetValueOrDefault(group) is not null)
        {
            return;
        }

        _collectedAt[group] = position;
        hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, (replica, _) =>
        {
            var promises = replica.Raft.Promises;
            var collected = _promises.GetValueOrDefault(group);
            if (collected is null || !collected.SequenceEqual(promises))
            {
                _promises[group] = promises;
                _hasUnsavedPromises = true;
            }
        }));
    }

    private void SavePromises()
    {
        if (!_hasUnsavedPromises)
        {
            return;
        }

        _hasUnsavedPromises = false;
        if (!Obstacles.Try("storing what other nodes have acknowledged", () => files.WritePromises([.. _promises])))
        {
            _hasUnsavedPromises = true;
        }
    }

    /// <summary>Records the problem on disk, gives up leadership, and tells the replicas to stop voting and acknowledging.</summary>
    private void StepAside(string reason)
    {
        // Only a rollback is recorded. A directory of another cluster needs no record, since the check finds it again after a restart.
        if (files.Reason is null && !IsForeign)
        {
            TryMark(reason, hasLeft: false);
        }

        if (_hasReported)
        {
            return;
        }

        _hasReported = true;
        cluster.SetAvoidsLeadership(AvoidanceReason.IsUnfit, true);
        gossip.Announce();
        log.DirectoryIsUnfit(self, reason);
        foreach (var hosted in host.Replicas)
        {
            hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, static (replica, clock) => replica.Raft.WasRolledBack(clock.Now)));
        }
    }

    /// <summary>Stores the detected rollback. Returns false if the disk is full; the next run tries again.</summary>
    private bool TryMark(string reason, bool hasLeft)
    {
        try
        {
            files.MarkUnfit(reason, hasLeft);
            return true;
        }
        catch (IOException e)
        {
            _obstacle = $"This can't be recorded yet ({e.Message}): free up space on its disk";
            return false;
        }
    }

    /// <summary>Has this node removed from all shards, and then restarts it by an exception. Otherwise notes what prevents that.</summary>
    private async Task LeaveAsync(string reason, CancellationToken stop)
    {
        if (!cluster.Table.IsComplete)
        {
            _obstacle = "It is replaced as soon as other nodes have reported where the shards are: start them";
            return;
        }

        var shards = cluster.Table.Shards.Where(route => route.Members.Contains(self)).ToArray();
        if (shards.FirstOrDefault(static route => route.Facts.Mode == ShardMode.Async) is { } route)
        {
            _obstacle = $"Shard {route.Shard} is in mode async, "
                + "and the directory that the cluster knows for this node may hold writes that no other node has. "
                + (IsForeign ? "Start the node with that one" : "Start the node with --accept-rollback to use its data as they are")
                + ", or continue without those writes: flotilla mode raft --force";
            return;
        }

        // If this directory is another cluster's, the member is this node's original directory, which has been away for a while. The
        // request then names no directory, and so removes whichever one is the member.
        var directoryToRemove = IsForeign ? default : files.Incarnation;
        var answer = await changes.RemoveNodeAsync(self, ShardChoice.All, Timeout, directoryToRemove, atOnce: true);
        stop.ThrowIfCancellationRequested();
        _obstacle = answer.Code switch
        {
            ChangeCode.Done or ChangeCode.UnderWay => null,
            ChangeCode.MembershipIsTaken => "The cluster knows this node with another data directory: start the node with that one. "
                + $"If that is lost, remove the old member: {ShellLine.Of("flotilla remove-node", self.Value)}",
            _ => "It can't be replaced yet, since the other voters can't continue without it "
                + $"({answer.Detail ?? answer.Code.ToString()}): start the other nodes. "
                + "If a majority was rolled back, start one of these nodes with --accept-rollback: "
                + "writes that no running node has are then lost",
        };
        var hasLeftAllShards = answer.Code == ChangeCode.Done && !cluster.Table.Shards.Any(shard => shard.Members.Contains(self));
        if (hasLeftAllShards && TryMark(reason, hasLeft: true))
        {
            throw new NodeRebuildsException($"Node {self} restarts with an empty data directory, since its own {reason}.");
        }
    }
}
