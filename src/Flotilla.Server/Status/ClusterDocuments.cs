using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.State.Records;

namespace Flotilla.Server.Status;

/// <summary>Converts this process's view of the cluster to documents.</summary>
internal static class ClusterDocuments
{
    /// <summary>Builds the response to <c>/status</c>.</summary>
    /// <param name="current">The cluster as this process knows it.</param>
    /// <param name="others">The problems that other processes report about themselves; null if they were not queried.</param>
    /// <param name="unheard">Each node with a peer that it does not hear from; null if other processes were not queried.</param>
    public static StatusDocument Status(
        ClusterStatus current, IEnumerable<StatusProblem>? others = null, IEnumerable<(string Node, string Silent)>? unheard = null)
    {
        var status = new StatusDocument(
            current.Node.ToString(), current.IsRouter, current.ClusterId.ToString("x16"), Nodes(current), Shards(current), current.AgeMs,
            Warnings(current))
        {
            Replicas = current.Replicas,
            LastBackup = current.LastBackup,
            Placement = current.Placement(),
            Quotas = current.Quotas.All.Count > 0 ? current.Quotas.All.Count : null,
            Memory = Memory(current),
            Upgrade = current.Upgrade is { IsFinished: false } upgrade
                ? new UpgradeDocument(upgrade.Level, upgrade.Newest, upgrade.InTheWay)
                : null,
        };
        var problems = ClusterProblems.Of(status, Map(current.Local, Replica), [.. current.Problems ?? [], .. others ?? []], unheard ?? []);
        return status with { Problems = problems.Count > 0 ? problems : null };
    }

    /// <summary>The problems of this process and, as far as it knows, of the cluster.</summary>
    /// <inheritdoc cref="Status"/>
    public static IReadOnlyList<StatusProblem> Problems(
        ClusterStatus status, IEnumerable<StatusProblem>? others = null, IEnumerable<(string Node, string Silent)>? unheard = null) =>
        Status(status, others, unheard).Problems ?? [];

    /// <summary>Answer to <c>/config</c>.</summary>
    public static ConfigDocument Config(ClusterStatus status) => new(Nodes(status), Shards(status));

    /// <summary>Answer to <c>/raft/status</c>.</summary>
    public static RaftStatusDocument RaftStatus(ClusterStatus status) =>
        new(status.Node.ToString(), Map(status.Local, Replica), Warnings(status))
        {
            Silent = status.Silent.Any() ? [.. status.Silent.Select(static node => node.ToString())] : null,
            Stalled = status.StalledBecause is null ? null : true,
            DiskFull = status.Local.Any(static replica => replica.IsDiskFull) ? true : null,
            Memory = Memory(status),
            Problems = status.Problems is { Count: > 0 } problems ? problems : null,
        };

    /// <summary>The role as shown to clients. A node that asks for pre-votes is shown as a candidate.</summary>
    public static string RoleName(ReplicaStatus replica) => RoleName(replica.Role, replica.Standing == Standing.Removed);

    /// <summary>The role as shown to clients.</summary>
    public static string RoleName(Role role, bool isRemoved) => role switch
    {
        _ when isRemoved => "removed",
        Role.Leader => "leader",
        Role.Follower => "follower",
        Role.Learner => "learner",
        _ => "candidate",
    };

    /// <summary>Redis databases as shown to clients.</summary>
    public static DatabaseDocument[] Databases(IReadOnlyList<DatabaseSize> databases) =>
        Map(databases, static database => new DatabaseDocument(database.Name, database.Count.Keys, database.Count.Bytes));

    private static MemoryDocument? Memory(ClusterStatus status) =>
        status.Memory is not { } memory ? null : new MemoryDocument(memory.Used, memory.Budget)
        {
            Storage = new(memory.OnDisk, memory.UsableSpace, memory.Cache, memory.Unwritten, memory.Lookups.Hits, memory.Lookups.Misses),
        };

    // This process's own problems as plain strings.
    private static IReadOnlyList<string>? Warnings(ClusterStatus status) =>
        status.Problems is { Count: > 0 } problems ? Map(problems, static problem => problem.ToString()) : null;

    private static NodeDocument[] Nodes(ClusterStatus status) =>
        Map(status.Nodes, node => new NodeDocument(node.Node.ToString(), node.Http, node.Rpc, node.Resp, node.Alive)
        {
            RespCluster = node.RespCluster,
            RespSentinel = node.RespSentinel,
            Zone = node.Zone,
            Release = node.Release?.Name,
            ClockAheadMs = node.ClockAheadMs,
            FormatLevels = node.Release is { } release ? [release.Oldest, release.Newest] : null,
        });

    private static ShardDocument[] Shards(ClusterStatus status) => Map(status.Shards, shard => new ShardDocument(
        shard.Shard.Value,
        shard.State,
        shard.Mode,
        shard.Leader.Value,
        shard.Term.Value,
        Ids(shard.Voters),
        Ids(shard.Learners),
        Ids(shard.InSync),
        shard.Ranges.Sum(range => range.Last - range.First + 1),
        Map(shard.Ranges, range => new[] { range.First, range.Last }),
        shard.Version,
        shard.Moves is { Count: > 0 } moves ? Map(moves, Move) : null,
        shard.Mode is "quorum" or "async" ? shard.IsOpen : null)
    {
        FormatLevel = shard.Level > FormatLevel.First ? shard.Level : null,
        Ring = shard.Ring > Topology.Ring.First ? shard.Ring : null,
        Paused = shard.IsPaused ? true : null,
        Transfers = shard.Transfers.Count > 0 ? shard.Transfers : null,
    });

    private static MoveDocument Move(MoveSummary move) => new(
        move.Other.Value,
        move.IsIncoming ? "in" : "out",
        move.Stage,
        move.Slots,
        move.Records,
        NullIfZero(move.RecordsTotal),
        move.IsIncoming ? null : move.Bytes,
        NullIfZero(move.BeganMs));

    private static long? NullIfZero(long number) => number == 0 ? null : number;

    private static ReplicaDocument Replica(ReplicaStatus replica) => new(
        replica.Shard.Value,
        RoleName(replica),
        replica.Term.Value,
        replica.Leader.Value,
        replica.CommitIndex.Value,
        replica.LastApplied.Value,
        replica.LastLogIndex.Value,
        replica.SnapshotIndex.Value,
        Ids(replica.Voters),
        Ids(replica.Learners),
        replica.Admitted,
        replica.Keys,
        replica.Bytes,
        replica.Epoch is { } epoch ? Epoch(epoch) : null)
    {
        Transactions = replica.Transactions?.Now,
        JointConsensus = replica.IsJoint ? true : null,
        Databases = replica.Databases.Count > 0 ? Databases(replica.Databases) : null,
    };

    // An epoch is a period in mode quorum or async. The switch out of it waits for the missing replicas only while the epoch is being
    // sealed, so they are shown only then.
    private static EpochDocument Epoch(EpochStatus epoch) => new(
        epoch.Epoch.Value, epoch.Phase.ToString().ToLowerInvariant(), epoch.Keys, epoch.Bytes,
        epoch is { Phase: EpochPhase.Sealing, Missing.Count: > 0 } ? Ids(epoch.Missing) : null);

    private static string[] Ids(IReadOnlyList<NodeId> nodes) => Map(nodes, node => node.ToString());

    private static TTo[] Map<TFrom, TTo>(IReadOnlyList<TFrom> from, Func<TFrom, TTo> map)
    {
        var to = new TTo[from.Count];
        for (var i = 0; i < to.Length; i++)
        {
            to[i] = map(from[i]);
        }

        return to;
    }
}
