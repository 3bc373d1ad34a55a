using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Hosting.Moves;

/// <summary>
/// The times and sizes for moving slots from one shard (the source) to another (the target). They may differ between nodes, because no
/// replicated decision depends on them.
/// <para>The source scans its records and sends them in <em>chunks</em>, which the target <em>stages</em>: it stores them without serving
/// them. The source then sends the changes made meanwhile in <em>rounds</em>, freezes the slots, and hands them over. Finally it
/// <em>purges</em> (deletes) its own copies.</para>
/// </summary>
public sealed record MoveOptions
{
    /// <summary>
    /// The size at which a chunk ends; one with a large value may be longer. Default 32 KiB, which takes about a millisecond to apply.
    /// </summary>
    public int ChunkBytes { get; init; } = 32 << 10;

    /// <summary>The most unacknowledged chunks of a move. Default 8.</summary>
    public int Window { get; init; } = 8;

    /// <summary>
    /// The most records of one move that a source examines in one step. Default 4096, which takes less than a millisecond.
    /// </summary>
    public int VisitsPerStep { get; init; } = 4096;

    /// <summary>The most records that one Purge step examines. Default 4096.</summary>
    public int PurgeVisits { get; init; } = 4096;

    /// <summary>From this size on, a shard is read only once for each target, and once for their purges. Default 16 MiB.</summary>
    public long LargeShardBytes { get; init; } = 16 << 20;

    /// <summary>From this size on, a staged slot is never dropped in one entry. Default 16 MiB.</summary>
    public long LargeSlotBytes { get; init; } = 16 << 20;

    /// <summary>During a scan, changes are sent and the progress is saved at least this often. Milliseconds, default 250.</summary>
    public double EarlyRoundMs { get; init; } = 250;

    /// <summary>Writes wait while a move lags behind them by so many bytes. Default 4 MiB.</summary>
    public int MaxBacklogBytes { get; init; } = 4 << 20;

    /// <summary>
    /// The slots are frozen after a round of catching up that sent no more than this. Bytes, default 64 KiB. It doubles
    /// every eight rounds, so that moves of a busy shard end too.
    /// </summary>
    public int SmallRestBytes { get; init; } = 64 << 10;

    /// <summary>The pause between two rounds of catching up, if the first one was already large. Milliseconds, default 10.</summary>
    public double RoundMs { get; init; } = 10;

    /// <summary>
    /// The time after which an unanswered message or an unapplied step is repeated. Milliseconds, default 200; it grows
    /// to <see cref="SlowRetryMs"/> while there is no answer.
    /// </summary>
    public double RetryMs { get; init; } = 200;

    /// <summary>The longest time between two attempts. Milliseconds, default 3,000.</summary>
    public double SlowRetryMs { get; init; } = 3000;

    /// <summary>
    /// A move that is not frozen is cancelled if its target has been silent or has refused it for this long. Milliseconds, default 15,000.
    /// </summary>
    public double TimeoutMs { get; init; } = 15_000;

    /// <summary>
    /// If the target acknowledges no data of frozen slots for this long, the source asks it to abort the move. Milliseconds, default 2,000.
    /// </summary>
    public double FrozenMs { get; init; } = 2000;

    /// <summary>A move sends a backlog of this many bytes at once, whatever its rate limit.</summary>
    internal int UrgentBacklogBytes => MaxBacklogBytes / 4;

    internal bool IsLarge(Slot slot, ChecksummedStore store) => store.Counts.BytesOf(slot) >= LargeSlotBytes;
}
