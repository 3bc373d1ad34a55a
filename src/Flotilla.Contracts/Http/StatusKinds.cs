namespace Flotilla.Contracts.Http;

/// <summary>The values of <see cref="StatusProblem.Kind"/>. A released value never changes, and later releases may add values.</summary>
public static class StatusKinds
{
    /// <summary>One or more nodes do not answer the reporting process.</summary>
    public const string NodeDown = "node_down";

    /// <summary>The command line got no report from a node.</summary>
    public const string NoReport = "no_report";

    /// <summary>Two nodes cannot reach each other, although the reporting process reaches both.</summary>
    public const string Partition = "partition";

    /// <summary>No majority of a shard's voters answers.</summary>
    public const string NoMajority = "no_majority";

    /// <summary>A shard has no known leader.</summary>
    public const string NoLeader = "no_leader";

    /// <summary>A shard in <c>sync</c> or <c>chain</c> mode accepts no writes, because an in-sync replica does not respond.</summary>
    public const string InSyncReplicaDown = "in_sync_replica_down";

    /// <summary>A shard cannot leave mode async until a missing node answers.</summary>
    public const string ModeChangeBlocked = "mode_change_blocked";

    /// <summary>A shard has fewer voters than <c>--replicas</c>.</summary>
    public const string UnderReplicated = "under_replicated";

    /// <summary>The replicas of a shard hold different data.</summary>
    public const string ReplicasDiffer = "replicas_differ";

    /// <summary>Two shards have the same number.</summary>
    public const string DuplicateShard = "duplicate_shard";

    /// <summary>No shard owns some slots.</summary>
    public const string SlotsWithoutOwner = "slots_without_owner";

    /// <summary>The repair of the slots after a recovery waits for shards without a leader.</summary>
    public const string RecoveryUnfinished = "recovery_unfinished";

    /// <summary>A transaction keeps keys locked while it waits for another shard.</summary>
    public const string StuckTransaction = "stuck_transaction";

    /// <summary>An operator has paused healing and rebalancing.</summary>
    public const string PlacementPaused = "placement_paused";

    /// <summary>Healing or rebalancing needs the help of an operator.</summary>
    public const string PlacementBlocked = "placement_blocked";

    /// <summary>The clocks of the processes differ.</summary>
    public const string ClockSkew = "clock_skew";

    /// <summary>A shard's time differs from the clocks of the nodes.</summary>
    public const string ShardTimeSkew = "shard_time_skew";

    /// <summary>A shard serves no requests, because its data is being converted from an old format level.</summary>
    public const string Converting = "converting";

    /// <summary>The nodes run different releases.</summary>
    public const string MixedReleases = "mixed_releases";

    /// <summary>A node's disk is nearly full.</summary>
    public const string DiskNearlyFull = "disk_nearly_full";

    /// <summary>A shard refuses new records, because too many of its voters have nearly full disks.</summary>
    public const string MajorityDisksFull = "majority_disks_full";

    /// <summary>A node's log cannot grow, or its data directory is gone.</summary>
    public const string DiskUnwritable = "disk_unwritable";

    /// <summary>A node's disk is slow.</summary>
    public const string SlowDisk = "slow_disk";

    /// <summary>Writes wait for the checkpoints of a node.</summary>
    public const string CheckpointLag = "checkpoint_lag";

    /// <summary>A snapshot, or an import of moving slots, has recently failed at a node.</summary>
    public const string Snapshot = "snapshot";

    /// <summary>A node is short of memory.</summary>
    public const string Memory = "memory";

    /// <summary>The CPUs of a process are saturated, and requests are slow.</summary>
    public const string Overloaded = "overloaded";

    /// <summary>A node makes no progress.</summary>
    public const string Stalled = "stalled";

    /// <summary>An operation of a process fails and is being retried.</summary>
    public const string Retrying = "retrying";

    /// <summary>A quota is nearly used up, cannot evict, or is not enforced.</summary>
    public const string Quota = "quota";

    /// <summary>A node has recently refused a Redis command or script at a limit.</summary>
    public const string LimitExceeded = "limit_exceeded";

    /// <summary>A process has nearly as many watches or subscriptions as it allows.</summary>
    public const string NearLimit = "near_limit";

    /// <summary>A certificate, or that of the CA, expires soon, has expired, is refused or cannot be loaded.</summary>
    public const string Certificate = "certificate";

    /// <summary>A process accepts connections without TLS, or does not enforce permissions.</summary>
    public const string Insecure = "insecure";

    /// <summary>A process refuses users, because no majority has confirmed their permissions recently.</summary>
    public const string StalePermissions = "stale_permissions";

    /// <summary>A node waits for the other nodes of <c>--initial-cluster</c>.</summary>
    public const string BootstrapPending = "bootstrap_pending";

    /// <summary>A process is in contact with another cluster.</summary>
    public const string OtherCluster = "other_cluster";

    /// <summary>A node runs on another data directory than the one with which it became a member.</summary>
    public const string WrongDataDirectory = "wrong_data_directory";

    /// <summary>A node's data directory may be an older copy.</summary>
    public const string Rollback = "rollback";

    /// <summary>A node keeps removed replicas, which may hold writes that their shards lack.</summary>
    public const string OldReplicas = "old_replicas";
}
