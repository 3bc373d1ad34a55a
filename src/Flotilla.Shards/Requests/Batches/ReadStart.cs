using Flotilla.Raft;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>
/// A position in a shard's log that was already committed when a group of reads began. A record that has not changed since that position
/// had its present value at that beginning. So reads at several shards can all count as executed at the same time, without a lock and
/// without a second round (docs/internals/redis.md). An older position is always safe, and only makes more records count as changed.
/// </summary>
/// <remarks>The replica reports its findings in the version of its result, which is not the version of a record.</remarks>
/// <param name="Group">The group of the shard. The position means nothing to any other shard.</param>
/// <param name="Index">The position.</param>
public readonly record struct ReadStart(GroupId Group, LogIndex Index)
{
    /// <summary>How many of the first commands of a result have read only records that were unchanged.</summary>
    public static int UnchangedIn(in CommandResult result) => (int)result.Version.Sub;

    /// <summary>The start for later reads that a successful result of this read shows.</summary>
    public ReadStart After(in CommandResult result) => this with { Index = new LogIndex(result.Version.Counter) };

    /// <summary>The version for a result.</summary>
    internal static Data.Version Report(LogIndex applied, int unchanged) => new(default, default, applied.Value, (ulong)unchanged);
}
