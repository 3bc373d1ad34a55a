using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Transactions;

/// <summary>
/// A missing key has no version that shows whether it existed between two reads. This class gives it a mark: a log position after which the
/// key was not removed. Equal marks prove that the key stayed missing, even if they come from two replicas. Different marks prove nothing,
/// because keys share marks. Not part of the state.
/// </summary>
/// <param name="start">Nothing is known of the entries up to this one.</param>
internal sealed class RemovalMarks(LogIndex start)
{
    private const int Buckets = 8192;

    /// <summary>The low bits of a mark count the removals within an entry, since reads may see a partly applied entry.</summary>
    private const int IndexShift = 22;

    private ulong[]? _marks;
    private ulong _last;

    public void Note(ReadOnlySpan<byte> key, LogIndex entry) =>
        (_marks ??= new ulong[Buckets])[BucketOf(key)] = _last = Math.Max(_last, entry.Value << IndexShift) + 1;

    public ulong Of(ReadOnlySpan<byte> key) => Math.Max(start.Next.Value << IndexShift, _marks?[BucketOf(key)] ?? 0);

    private static uint BucketOf(ReadOnlySpan<byte> key) => Crc32C.Compute(0, key) % Buckets;
}
