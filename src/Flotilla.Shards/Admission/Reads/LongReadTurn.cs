using Flotilla.Raft;
using Flotilla.Redis;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// A read keeps its pages in memory while it waits for the next ones, up to <see cref="DataRun.MaxBytes"/>. So among the replicas of a
/// loop only one long read waits for the disk at a time. A turn ends with its read's deadline, even if its replica is gone.
/// </summary>
internal sealed class LongReadTurn
{
    /// <summary>How often other long reads try to get the turn, in milliseconds.</summary>
    public const int RetryMs = 10;

    private (RedisRead? Read, Instant Deadline) _holder;

    public bool IsTakenByOther(RedisRead read, Instant now) => _holder.Read is not null && _holder.Read != read && now < _holder.Deadline;

    /// <summary>Call it after a read has run while no other had the turn. A long read that still waits takes the turn.</summary>
    public void Ran(RedisRead read, Instant deadline, bool waits) => _holder = waits && read.IsLong ? (read, deadline) : default;
}
