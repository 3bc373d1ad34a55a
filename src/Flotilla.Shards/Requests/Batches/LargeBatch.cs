namespace Flotilla.Shards.Requests.Batches;

/// <summary>
/// The higher limits for a batch of Redis commands that stays within one slot. The lower limits of <see cref="RedisBatch"/> apply to the
/// commands that a multi-slot transaction sends to one shard, and to each single command that is not a script.
/// </summary>
public static class LargeBatch
{
    /// <summary>The most commands of a transaction.</summary>
    public const int MaxCommands = 100_000;

    /// <summary>The most arguments of all commands together, with their names.</summary>
    public const int MaxArguments = 500_000;

    /// <summary>
    /// The maximum size of a batch, as sent by the client or with script traces. Its log entry still fits into one frame.
    /// </summary>
    public const int MaxBytes = 15 << 20;

    /// <summary>The maximum batch size for a shard whose smallest member can hold this many bytes of a batch's records.</summary>
    internal static int MaxBytesFor(long recordBytes) => (int)Math.Clamp(recordBytes / 4, RedisBatch.MaxBytes, MaxBytes);
}
