using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Records;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Apply;

/// <summary>The parameters that an executor gets in addition to the command.</summary>
/// <param name="Version">The version for the records that the command writes.</param>
/// <param name="NowMs">The log time.</param>
internal readonly record struct CommandTerms(Version Version, long NowMs)
{
    /// <summary>Whether the result is read or stored. If not, an increment need not copy its number.</summary>
    public bool WantsResult { get; init; } = true;

    /// <summary>The bytes of Redis replies that the command's session can store.</summary>
    public int ReplySpace { get; init; } = RedisBatch.MaxReplyBytes;

    /// <summary>Whether the whole database of a Redis transaction is in memory.</summary>
    public RangeFetch Database { get; init; }
}
