using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>One read: a scan, or a get of <paramref name="Key"/>.</summary>
internal readonly record struct PendingRead(RequestId Id, Instant Deadline, ReadOnlyMemory<byte> Key, ScanRequest? Scan)
{
    /// <summary>The clock when the read was first found to be late.</summary>
    public long FirstTryMs { get; init; } = long.MaxValue;

    /// <summary>Redis commands in place of a get.</summary>
    public RedisRead? Commands { get; init; }

    /// <summary>It has waited for the disk.</summary>
    public bool HasMissed { get; init; }

    /// <summary>The last applied entry when it first met a lock.</summary>
    public LogIndex? FirstBlockedAt { get; init; }

    /// <summary>Whose part a scan waits for.</summary>
    public TransactionAttempt? Obstacle { get; init; }

    /// <summary>What a scan need not read again.</summary>
    public EmptyRange? Empty { get; init; }
}
