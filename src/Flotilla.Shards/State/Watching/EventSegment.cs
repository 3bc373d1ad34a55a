using Flotilla.Raft;

namespace Flotilla.Shards.State.Watching;

/// <summary>
/// A byte array with consecutive events of an <see cref="EventLog"/>. One thread appends, and any thread may read. After the log has
/// dropped the segment, it may reuse the array, but only if no reader has borrowed it.
/// </summary>
internal sealed class EventSegment(byte[] bytes, EventPosition before)
{
    private ArrayUse _use;

    // Written last and read first, so that all bytes below it are complete.
    public volatile int Length;

    public volatile EventSegment? Next;

    public byte[] Bytes => bytes;

    /// <summary>The size of the array and of the long value.</summary>
    public long MemoryBytes => bytes.Length + LongValue.Length;

    /// <summary>When the first event was added. Null for a segment that was restored from a checkpoint.</summary>
    public Instant? CreatedAt { get; init; }

    /// <summary>Identifies the segment without keeping it in memory.</summary>
    public object Token { get; } = new();

    /// <summary>
    /// The value of the segment's only event if it is a long one. Written before the length that publishes the event.
    /// </summary>
    public ReadOnlyMemory<byte> LongValue;

    /// <summary>The position after the last event of the previous segment.</summary>
    public EventPosition Before => before;

    /// <summary>Lends the array to readers, so that it is never reused. False if another segment has already taken it over.</summary>
    public bool TryLend() => Claim(ArrayUse.Lent) != ArrayUse.TakenBack;

    /// <summary>Frees the array for another segment. False if a reader may have seen it.</summary>
    public bool TryTakeBack() => Claim(ArrayUse.TakenBack) == ArrayUse.Unread;

    // Only the first claim on an array takes effect. Returns the state before the call, which is Unread if this claim was the first.
#pragma warning disable RS0030 // Readers are on other threads, and no decision of the replica depends on the result.
    private ArrayUse Claim(ArrayUse use) => Interlocked.CompareExchange(ref _use, use, ArrayUse.Unread);
#pragma warning restore RS0030

    private enum ArrayUse
    {
        Unread,
        Lent,
        TakenBack,
    }
}
