namespace Flotilla.Registers;

/// <summary>
/// The timeouts and limits of a replica in the leaderless modes, quorum and async. Times are in milliseconds.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. Restarting the epoch merges the
/// overlays into the state, and so empties them.</para>
/// </summary>
public sealed record RegisterOptions
{
    /// <summary>The time until the first retry of an unanswered request. Later retries take longer.</summary>
    public double RetryMs { get; init; } = 50;

    /// <summary>The longest time between two retries.</summary>
    public double SlowRetryMs { get; init; } = 1000;

    /// <summary>The interval at which an async replica compares its overlay with a peer's. Peers take turns.</summary>
    public double CompareMs { get; init; } = 1000;

    /// <summary>The maximum number of concurrent calls. Others are refused as overloaded.</summary>
    public int MaxCalls { get; init; } = 10_000;

    /// <summary>Above this number of keys, the overlay accepts no new keys from clients of this replica.</summary>
    public long MaxOverlayKeys { get; init; } = 1_000_000;

    /// <summary>Above this number of bytes of keys and values, the overlay accepts no writes from clients of this replica.</summary>
    public long MaxOverlayBytes { get; init; } = 256L << 20;

    /// <summary>
    /// Above this number of keys in an overlay, or half of <see cref="MaxOverlayKeys"/>, the epoch should restart. Calls wait
    /// while an epoch ends, and wait longer for larger overlays.
    /// </summary>
    public long RenewAboveKeys { get; init; } = 65_536;

    /// <summary>
    /// Above this many bytes of keys and values in an overlay, or half of <c>MaxOverlayBytes</c>, the epoch should restart.
    /// </summary>
    public long RenewAboveBytes { get; init; } = 16 << 20;

    /// <summary>
    /// The bytes that a replica with a full disk still stores for reads until it has free space again: writes that were in progress
    /// when disks became full, and expired values. Default 64 KiB.
    /// </summary>
    public long FullDiskBytes { get; init; } = 64 << 10;

    /// <summary>The maximum number of keys that wait to be sent to one peer. Comparing overlays finds the others.</summary>
    public int MaxQueuedKeys { get; init; } = 16_384;

    /// <summary>The maximum number of unconfirmed batches per peer.</summary>
    public int MaxBatches { get; init; } = 4;

    /// <summary>The maximum number of items in a batch or page.</summary>
    public int MaxItems { get; init; } = 256;

    /// <summary>The approximate maximum size of a batch or page in bytes. Each has at least one item.</summary>
    public int MaxBytes { get; init; } = 256 << 10;

    /// <summary>
    /// The maximum number of items in one part of a merge, and in a reply to a merge read. Larger lists would go to the large
    /// object heap.
    /// </summary>
    public int MaxMergeItems { get; init; } = 1024;

    /// <summary>The maximum number of concurrent scans, which limits the memory for their pages. Others wait.</summary>
    public int MaxScans { get; init; } = 16;

    /// <summary>The maximum number of items on a page of a scan, whatever the client requests.</summary>
    public int MaxPageItems { get; init; } = 10_000;

    /// <summary>
    /// The approximate maximum of bytes on a page of a scan, whatever the client requests. Each page has at least one item.
    /// </summary>
    public int MaxPageBytes { get; init; } = 4 << 20;

    /// <summary>
    /// The maximum number of keys that a scan examines in one step, including keys that it leaves out. Then the scan yields to other work.
    /// </summary>
    public int MaxKeysPassed { get; init; } = 4096;

    /// <summary>The maximum number of groups of 128 slots that one comparison examines.</summary>
    public int MaxGroups { get; init; } = 16;
}
