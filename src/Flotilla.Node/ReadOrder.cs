using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Node;

/// <summary>
/// Decides which replies to consecutive reads of a pipeline are in order, when several shards have executed their reads concurrently, each
/// with a <see cref="ReadStart"/>. Ask for the reads in the order of the pipeline. A read without a reply must be sent again.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A read whose records have not changed since the start counts as executed at the start.</item>
/// <item>The first other read counts as executed when its shard ran it. That is later than the start, so its reply is in order too.</item>
/// <item>The reads directly behind it are in order if they are for the same shard, which runs its reads one after the other.</item>
/// </list>
/// </remarks>
public struct ReadOrder
{
    private int? _changedShard;
    private bool _hasEnded;

    /// <summary>Takes the reply to the next read. False if it has none, or if the reply may be out of order.</summary>
    /// <param name="shard">Any number that tells the shards apart.</param>
    /// <param name="replies">The remaining replies of the read's shard.</param>
    /// <param name="unchanged">How many of these replies are unchanged; see <see cref="ReadStart.UnchangedIn(in CommandResult)"/>.</param>
    /// <param name="reply">The reply as RESP3.</param>
    /// <param name="found">How many records the read has found.</param>
    public bool TryTakeReply(int shard, ref ReadOnlyMemory<byte> replies, ref int unchanged, out ReadOnlyMemory<byte> reply, out int found)
    {
        var hasReply = RedisBatch.TryTakeReply(ref replies, out reply, out found);
        _hasEnded |= !hasReply || (_changedShard is { } changed && changed != shard);
        if (unchanged > 0)
        {
            unchanged--;
        }
        else
        {
            _changedShard = shard;
        }

        return !_hasEnded;
    }
}
