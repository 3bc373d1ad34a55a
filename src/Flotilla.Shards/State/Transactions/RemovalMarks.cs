using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Transactions;

/// <summary>
/// Lets a reader prove that a key was missing during the whole time between two reads. A consistent read over several shards reads its keys
/// twice and compares their versions, but a missing key has no version. This class gives it a substitute, called a <em>mark</em>: a log
/// position after which the key was not removed.
/// <para>Equal marks prove that the key stayed missing, even if they come from two replicas. Different marks prove nothing, because all
/// keys of a hash bucket share one mark. The marks are not part of the replicated state.</para>
/// </summary>
/// <param name="start">The last entry that was applied before the tracking began. Any key may have been removed up to there.</param>
internal sealed class RemovalMarks(LogIndex start)
{
    private const int Buckets = 8192;

    /// <summary>
    /// A mark is a log index, shifted left by this many bits. The low bits count the removals within that entry, since reads may see a
    /// partly applied entry.
    /// </summary>
    private const int IndexShift = 22;

    private ulong[]? _marks;
    private ulong _newestMark;

    /// <summary>Records that a log entry removes a key.</summary>
    public void Note(ReadOnlySpan<byte> key, LogIndex entry)
    {
        _newestMark = Math.Max(_newestMark, entry.Value << IndexShift) + 1;
        _marks ??= new ulong[Buckets];
        _marks[BucketOf(key)] = _newestMark;
    }

    /// <summary>The current mark of a key.</summary>
    public ulong Of(ReadOnlySpan<byte> key)
    {
        var markAtStart = start.Next.Value << IndexShift;
        var markOfLastRemoval = _marks?[BucketOf(key)] ?? 0;
        return Math.Max(markAtStart, markOfLastRemoval);
    }

    private static uint BucketOf(ReadOnlySpan<byte> key) => Crc32C.Compute(0, key) % Buckets;
}
