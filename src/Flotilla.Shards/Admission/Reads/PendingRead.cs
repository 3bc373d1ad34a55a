using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// A read that has no answer yet, with what it has learned in earlier tries. It is a scan if <paramref name="Scan"/> is set, a batch of
/// Redis commands if <see cref="Commands"/> is set, and otherwise a get of <paramref name="Key"/>.
/// </summary>
internal readonly record struct PendingRead(RequestId Id, Instant Deadline, ReadOnlyMemory<byte> Key, ScanRequest? Scan)
{
    /// <summary>The clock time at which the read first met a record that had expired by the clock, but not by the log time.</summary>
    public long FirstTryMs { get; init; } = long.MaxValue;

    /// <summary>Redis commands in place of a get.</summary>
    public RedisRead? Commands { get; init; }

    /// <inheritdoc cref="Command.IsNoTouch"/>
    public bool IsNoTouch { get; init; }

    /// <summary>Whether the read has had to wait for the disk.</summary>
    public bool HasMissed { get; init; }

    /// <summary>The last applied entry at the time when the read first met a lock.</summary>
    public LogIndex? FirstBlockedAt { get; init; }

    /// <summary>The prepared transaction that a scan waits for.</summary>
    public TransactionAttempt? Obstacle { get; init; }

    /// <summary>A key range that the scan has found empty, and need not read again.</summary>
    public EmptyRange? Empty { get; init; }
}
