using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Redis.Streams;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Blocking;

/// <summary>
/// A client that is blocked in a Redis command such as <c>BLPOP</c> or <c>XREAD</c>, as the shard's leader knows it. When an element is
/// there, the waiter gets a <em>turn</em>, and its node sends the <em>pop</em>: the command as an ordinary write.
/// </summary>
internal sealed class Waiter(long ticket, long place, Slot slot, DecodedBatch batch, BlockingCommand command)
{
    public static Comparer<Waiter> ByPlace { get; } =
        Comparer<Waiter>.Create(static (a, b) => (a.Place, a.Ticket).CompareTo((b.Place, b.Ticket)));

    public static Comparer<Waiter> ByDeadline { get; } = Comparer<Waiter>.Create(static (a, b) =>
        (a.Deadline.Microseconds, a.Ticket).CompareTo((b.Deadline.Microseconds, b.Ticket)));

    /// <summary>Identifies the waiter. The upper 32 bits are its <see cref="Process"/>.</summary>
    public long Ticket => ticket;

    /// <summary>The position in the order of arrival. Waiters with lower places are served first.</summary>
    public long Place => place;

    public Slot Slot => slot;

    public BlockingCommand Command => command;

    /// <summary>The server process that the client is connected to.</summary>
    public int Process => (int)(ticket >> 32);

    /// <summary>The approximate memory that the waiter uses.</summary>
    public required int Bytes { get; init; }

    /// <summary>Whether the waiter's first request (<c>Enter</c>) has no response yet.</summary>
    public bool IsNew { get; set; }

    /// <summary>The queue for each of the waiter's keys.</summary>
    public List<WaiterQueue> Queues { get; } = [];

    /// <summary>The waiter's pending request; null if it has none.</summary>
    public RequestId? Request { get; set; }

    /// <summary>When the pending request must be answered. Without a request: when the waiter counts as silent and is dropped.</summary>
    public Instant Deadline { get; set; }

    /// <summary>The queues whose elements are reserved for the waiter during its turn; null at other times.</summary>
    public List<WaiterQueue>? Turn { get; set; }

    /// <summary>The waiter's pop command, from its arrival until it is answered.</summary>
    public (RequestId Id, Command Command, Instant Deadline)? Pop { get; set; }

    /// <summary>The consumer group of an <c>XREADGROUP</c>; null for other commands.</summary>
    public ReadOnlyMemory<byte>? Group => HasGroup ? Arguments[command.GroupAt] : default(ReadOnlyMemory<byte>?);

    // GroupAt is the index of the argument that names the consumer group, and 0 for a command without a group.
    private bool HasGroup => command.GroupAt != 0;

    // Demand is the number of elements that the command takes. XREAD only reads, so its demand is 0.
    private bool TakesElements => command.Demand > 0;

    private ReadOnlyMemory<byte>[] Arguments => batch.Commands[0].Arguments;

    public ReadOnlyMemory<byte> KeyOf(int keyIndex) => RedisDatabase.KeyOf(batch.Head.Prefix, Arguments[command.Keys[keyIndex]]);

    /// <summary>The queues that the waiter would take elements from now; null if it must keep waiting.</summary>
    public List<WaiterQueue>? FindTurn()
    {
        // XREADGROUP reads all its streams at once. A new waiter gets a turn even if they have no new entries.
        if (HasGroup)
        {
            return IsNew || Queues.Exists(static queue => queue.Free > 0) ? Queues : null;
        }

        foreach (var (keyIndex, queue) in Queues.Index())
        {
            // As in Redis, a key of another type is an error when the command arrives, and is ignored while the client is blocked. The
            // waiter gets a turn, so that its pop returns the error.
            var getsTypeError = IsNew && queue.HasOtherType;
            if (getsTypeError || HasElementFor(queue, keyIndex))
            {
                return [queue];
            }
        }

        return null;
    }

    /// <summary>
    /// Replaces the relative ids <c>$</c> and <c>+</c> of an <c>XREAD</c> by each stream's present last id, so that entries which arrive
    /// from now on count as new. Returns the rewritten batch; empty for a command that takes elements.
    /// </summary>
    public byte[] FixIds()
    {
        if (TakesElements)
        {
            return [];
        }

        foreach (var (keyIndex, queue) in Queues.Index())
        {
            var absoluteId = StreamId.Parse(IdOf(keyIndex).Span) ?? queue.LastId;
            IdOf(keyIndex) = absoluteId.ToText();
        }

        return RedisBatchCodec.Encode(batch.Head, [Arguments], []);
    }

    // A pop can take any free element. An XREAD needs an entry that it has not read yet.
    private bool HasElementFor(WaiterQueue queue, int keyIndex) => queue.Free > 0 && (TakesElements || queue.TopId > LastReadOf(keyIndex));

    // XREAD lists all keys, and then one stream id for each key.
    private ref ReadOnlyMemory<byte> IdOf(int keyIndex) => ref Arguments[command.Keys.Last + 1 + keyIndex];

    // The id after which an XREAD wants entries. With '+' any entry will do. With '$' none does, until FixIds has replaced it.
    private StreamId LastReadOf(int keyIndex)
    {
        var text = IdOf(keyIndex).Span;
        if (StreamId.Parse(text) is { } absoluteId)
        {
            return absoluteId;
        }

        return text is [(byte)'+'] ? StreamId.Zero : StreamId.Max;
    }
}
