using Flotilla.Primitives;
using Flotilla.Raft.Identity;

namespace Flotilla.Raft;

/// <summary>The times and limits of one group. The defaults suit a LAN. All nodes of a cluster should use the same values.</summary>
public sealed record RaftOptions
{
    /// <summary>The default of <see cref="LongestElectionTimeoutMs"/>.</summary>
    public const int LongestByDefaultMs = 3000;

    /// <summary>
    /// A follower that hears no leader for a random time in [this, 2 × this) starts an election. Milliseconds, default 300.
    /// </summary>
    public int ElectionTimeoutMs { get; init; } = 300;

    /// <summary>
    /// The limit up to which <see cref="ElectionTimeoutMs"/> is raised while most voters are overloaded (<see cref="LoopLag"/>). If the
    /// limit is not above the configured timeout, the timeout never changes. Milliseconds, default <see cref="LongestByDefaultMs"/>.
    /// </summary>
    public int LongestElectionTimeoutMs { get; init; } = LongestByDefaultMs;

    /// <summary>
    /// The interval of an idle leader's heartbeats. Milliseconds, default 50; at most a third of <see cref="ElectionTimeoutMs"/>.
    /// </summary>
    public int HeartbeatMs { get; init; } = 50;

    /// <summary>
    /// How long a restarted replica waits for a voter to report what it remembers, if there is no sign that the voter is running.
    /// Milliseconds, default 600.
    /// </summary>
    public int ListenMs { get; init; } = 600;

    /// <summary>
    /// How long a restarted replica waits for a voter to report what it remembers, after the last sign that the voter is running. No
    /// overload lasts longer, and a frozen process must not block the others for ever. Milliseconds, default 10,000.
    /// </summary>
    public int ListenToPresentMs { get; init; } = 10_000;

    /// <summary>
    /// A leader hands over leadership if its own disk acknowledges nothing for this long (hazard 5). Milliseconds, default 1000.
    /// </summary>
    public int DiskStallMs { get; init; } = 1000;

    /// <summary>The maximum size of one AppendEntries, in bytes of cost. A single larger entry is still sent. Default 1 MiB.</summary>
    public int MaxAppendBytes { get; init; } = 1 << 20;

    /// <summary>The maximum number of unacknowledged AppendEntries with entries per follower (pipelining window). Default 64.</summary>
    public int MaxInflightAppends { get; init; } = 64;

    /// <summary>
    /// With <see cref="Raft.Chain"/>: if a follower does not acknowledge a relayed message for this long, the leader checks
    /// whether the message arrived, and sends directly if it did not. Milliseconds, default 50.
    /// </summary>
    public int RelayStallMs { get; init; } = 50;

    /// <summary>The maximum unacknowledged bytes of cost per follower. Default 8 MiB.</summary>
    public int MaxInflightBytes { get; init; } = 8 << 20;

    /// <summary>A leader refuses proposals as overloaded above this many uncommitted bytes (hazard 63). Default 32 MiB.</summary>
    public int MaxUncommittedBytes { get; init; } = 32 << 20;

    /// <summary>
    /// The bytes of payload that a replica with a full disk still stores until it has free space again. They cover entries that are in
    /// progress when disks become full. Configurations do not count. Default 64 KiB.
    /// </summary>
    public long FullDiskBytes { get; init; } = 64 << 10;

    /// <summary>
    /// Bytes of applied, durable entries kept in memory for a follower that lacks them. Older ones are read back from disk (hazard 62).
    /// Default 4 MiB.
    /// </summary>
    public int LogCacheBytes { get; init; } = 4 << 20;

    /// <summary>
    /// Bytes of log kept behind a snapshot, so that a follower that is slightly behind needs no snapshot. Default 16 MiB.
    /// </summary>
    public int LogTailBytes { get; init; } = 16 << 20;

    /// <summary>
    /// The log is not truncated in front of a follower that is at most this many bytes behind. An absent follower must also lack fewer
    /// bytes than the state has. Default 256 MiB.
    /// </summary>
    public long MaxLagBytes { get; init; } = 256L << 20;

    /// <summary>A state up to this size is quick to send, so a leader keeps no extra log for absent followers. Default 16 MiB.</summary>
    public long SmallStateBytes { get; init; } = 16 << 20;

    /// <summary>
    /// While a snapshot is streamed, writes are held back once the log has grown by this many bytes more than the follower has received.
    /// While the follower then catches up, only half of the bytes that it receives count. Default 1 GiB.
    /// </summary>
    public long StreamLeadBytes { get; init; } = 1L << 30;

    /// <summary>Bytes of a snapshot in one InstallSnapshot message. Default 256 KiB.</summary>
    public int SnapshotChunkBytes { get; init; } = 256 << 10;

    /// <summary>
    /// A leader stops sending a snapshot to a follower that does not answer for this long, until it answers again. Milliseconds,
    /// default 10,000.
    /// </summary>
    public int SnapshotTimeoutMs { get; init; } = 10_000;

    /// <summary>
    /// A leader that was idle for this long asks its followers to become quiet, if node heartbeats are sent
    /// (<see cref="Raft.Pulse"/>). 0 means never; less than two heartbeats counts as two. Milliseconds, default 1000.
    /// </summary>
    public int QuietAfterMs { get; init; } = 1000;

    /// <summary>
    /// At the very first start, the voter with the lowest id requests votes before the others, instead of the first voter. So groups
    /// with the same voters begin with the same leader. Members may differ in this; it only sets their first timers. Default false.
    /// </summary>
    public bool LowestLeadsFirst { get; init; }

    /// <summary>The highest format level that this process reads (Raft.Levels.cs). Lower only to imitate an earlier release.</summary>
    public int NewestLevel { get; init; } = FormatLevel.Newest;

    /// <summary>The format level at which the group started, the same for all members.</summary>
    public int FirstLevel { get; init; } = FormatLevel.First;

    /// <summary>A read that got no read index after this long fails. Milliseconds, default 1000.</summary>
    public int ReadTimeoutMs { get; init; } = 1000;

    /// <summary>
    /// This replica serves reads by a lease while it leads, and grants leases while it follows. Reads then depend on the clocks
    /// (<c>Raft.Lease.cs</c>). Members may differ in this; a lease needs the leader and a majority. Default false.
    /// </summary>
    public bool ReadsByLease { get; init; }
}

/// <summary>
/// What a replica finds on its disk when it starts.
/// <para>To <i>release</i> entries is to delete them behind a snapshot. A <i>register record</i> is a disk record of the leaderless modes,
/// whose writes bypass the Raft log. A <i>rollback</i> means that the data directory was restored from an older image.</para>
/// </summary>
/// <param name="HardState">Term, vote and commit hint; all zero for an empty directory.</param>
/// <param name="Identity">The identity state.</param>
/// <param name="LastIndex">The last durable entry, or <see cref="LogBase.Index"/> of <paramref name="Base"/> if there is none.</param>
/// <param name="TermStarts">
/// Where each term of the durable log starts, in order: (first index, term). If the term of <paramref name="Base"/> is known and
/// its index is not 0, the first item is the term that contains that index, and may start at or below it.
/// </param>
/// <param name="Base">
/// The position of the last release or reset: the log holds the entries in (<c>Base.Index</c>, <paramref name="LastIndex"/>]. Its
/// term is 0 if only the snapshot knows it.
/// </param>
/// <param name="BytesAboveCommit">
/// The <see cref="Entry.Cost"/> of the recovered entries above <c>HardState.Commit</c>, in bytes (hazard 63).
/// </param>
/// <param name="Configurations">
/// All recovered entries of kind <see cref="EntryKind.Configuration"/>, in order, without replaced and released ones.
/// </param>
/// <param name="Snapshot">The checkpoint on the disk, or null. Not below <paramref name="Base"/>.</param>
/// <param name="SnapshotConfiguration">The configuration in that checkpoint.</param>
public sealed record RaftRecovery(
    HardState HardState,
    IdentityState Identity,
    LogIndex LastIndex,
    IReadOnlyList<(LogIndex First, Term Term)> TermStarts,
    LogBase Base = default,
    long BytesAboveCommit = 0,
    IReadOnlyList<Entry>? Configurations = null,
    SnapshotMeta? Snapshot = null,
    Membership.Configuration? SnapshotConfiguration = null)
{
    /// <summary>The recovery of an empty directory.</summary>
    public static RaftRecovery Empty { get; } = new(default, IdentityState.Empty, default, []);

    /// <summary>
    /// All recovered entries of kind <see cref="EntryKind.Configuration"/>, in order, without replaced and released ones.
    /// </summary>
    public IReadOnlyList<Entry> Configurations { get; init; } = Configurations ?? [];

    /// <summary>What members had reported to this replica (<see cref="Raft.Promises"/>), as far as it was kept.</summary>
    public IReadOnlyList<KnownPromise> Promises { get; init; } = [];

    /// <summary>The number of the last register record on the disk; 0 if there never was one.</summary>
    public ulong Registers { get; init; }

    /// <summary>What remains of an earlier replica of the group that this data directory has deleted.</summary>
    public Tombstone Tombstone { get; init; }

    /// <summary>The data directory joined its cluster after the bootstrap, so it never starts a group, whatever its name is.</summary>
    public bool JoinedLater { get; init; }

    /// <summary>A rollback of the data directory was detected before this start.</summary>
    public bool IsRolledBack { get; init; }

    /// <summary>An operator wants this replica to take part although it was rolled back.</summary>
    public bool AcceptsRollback { get; init; }
}
