using Flotilla.Raft;
using Flotilla.Redis;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// Limits the memory of reads of large collections. Such a <em>long read</em> keeps the pages that it has read in memory while it waits for
/// the next ones from the disk, up to <see cref="DataRun.MaxBytes"/>. So among all replicas of an event loop, only one long read at a time
/// may wait for the disk: the one that has the <em>turn</em>. A turn ends at the deadline of its read at the latest, even if the read's
/// replica is gone.
/// </summary>
internal sealed class LongReadTurn
{
    /// <summary>How often other long reads try to get the turn, in milliseconds.</summary>
    public const int RetryMs = 10;

    private (RedisRead? Read, Instant Deadline) _holder;

    public bool IsTakenByOther(RedisRead read, Instant now) => _holder.Read is not null && _holder.Read != read && now < _holder.Deadline;

    /// <summary>
    /// Call it after a read has run while no other had the turn. A long read that still waits for the disk takes the turn. After any other
    /// read the turn is free.
    /// </summary>
    public void Ran(RedisRead read, Instant deadline, bool waits) => _holder = waits && read.IsLong ? (read, deadline) : default;
}
