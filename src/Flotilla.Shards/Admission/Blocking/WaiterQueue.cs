using Flotilla.Redis;
using Flotilla.Redis.Streams;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Blocking;

/// <summary>
/// The clients that are blocked on one key (as in <c>BLPOP</c>), or on one consumer group of a stream, in the order of their arrival. It
/// also knows how many elements the key has for them. A waiter that is woken has a <em>turn</em>: elements are promised to it until its pop
/// is answered, so that no other waiter is woken for them.
/// </summary>
internal sealed class WaiterQueue(ReadOnlyMemory<byte> key, RecordType type, ReadOnlyMemory<byte>? group)
{
    private RedisRead? _read; // Set while a refresh waits for the disk.
    private long _elementCount;

    public ReadOnlyMemory<byte> Key => key;

    public SortedSet<Waiter> Waiters { get; } = new(Waiter.ByPlace);

    /// <summary>Whether the key is unchanged since the last refresh.</summary>
    public bool IsUpToDate { get; set; }

    /// <summary>The elements that waiters may take in their present turns.</summary>
    public long Promised { get; set; }

    /// <summary>The number of elements that are not promised to any waiter.</summary>
    public long Free => IsUpToDate ? _elementCount - Promised : 0;

    /// <summary>Whether the key holds another type of value than the waiters expect.</summary>
    public bool HasOtherType { get; private set; }

    /// <summary>For a stream: the id of its newest entry (<see cref="StreamValue.TopId"/>).</summary>
    public StreamId TopId { get; private set; }

    /// <summary>For a stream: the last id that it has assigned, even if that entry is deleted (<see cref="StreamHead.LastId"/>).</summary>
    public StreamId LastId { get; private set; }

    /// <summary>Whether a waiter for this key belongs in this queue: it expects the same type, and has the same consumer group.</summary>
    public bool IsFor(Waiter waiter)
    {
        if (waiter.Command.Type != type)
        {
            return false;
        }

        if (group is not { } groupName)
        {
            return waiter.Group is null;
        }

        return waiter.Group is { } groupOfWaiter && groupOfWaiter.Span.SequenceEqual(groupName.Span);
    }

    /// <summary>The first waiters without a turn, as many as the free elements can serve.</summary>
    public IEnumerable<Waiter> Next()
    {
        var free = Free;
        if (free <= 0)
        {
            yield break;
        }

        foreach (var waiter in Waiters.Where(static waiter => waiter.Turn is null))
        {
            yield return waiter;
            free -= waiter.Command.Demand;
            if (free <= 0)
            {
                break;
            }
        }
    }

    /// <summary>Reads the key. False if a record must come from the disk or is locked, or the slot is not served now.</summary>
    public bool TryRefresh(StateMachine machine, ref int budget)
    {
        _read ??= CreateRead(machine);
        var outcome = _read.Run(machine, machine.LogTimeMs, ref budget, out var result);
        IsUpToDate = outcome.State == ReadState.Answered && result.Code == ResultCode.Ok;
        if (IsUpToDate)
        {
            _read = null;
        }

        return IsUpToDate;
    }

    // The key is read by a private Redis command, so that locks and the disk are handled as for any other read.
    private RedisRead CreateRead(StateMachine machine)
    {
        const int ArgumentCount = 2; // The command's name, and the key.
        const int KeyAt = 1;
        var read = new RedisRead { Head = new BatchHead(BatchForm.SubBatch, default), FirstBlockedAt = machine.LastApplied };
        var command = new DataCommand("look", ArgumentCount, DataFlags.Inspects, (KeyAt, KeyAt, 1), CountElements);
        var arguments = read.Add(command, Slot.Of(key.Span), ArgumentCount);
        arguments[KeyAt] = key;
        return read;
    }

    // The body of the private command. Counts the elements that waiters could take: all of the key, or for a consumer group the entries
    // that were not delivered to the group yet.
    private void CountElements(DataRun call)
    {
        var elements = call.Open(key, type);
        var stream = type == RecordType.Stream && elements is not null ? new StreamValue(call, elements) : null;
        HasOtherType = elements is null;
        TopId = stream?.TopId ?? default;
        LastId = stream?.Head.LastId ?? default;
        if (group is not { } name)
        {
            var cellsPerElement = type == RecordType.SortedSet ? 2 : 1; // A sorted set stores each member twice.
            _elementCount = stream?.Length ?? ((elements?.Count ?? 0) / cellsPerElement);
        }
        else if (stream?.FindGroup(name) is { LastId: var lastDelivered })
        {
            _elementCount = lastDelivered >= TopId ? 0 : stream.Length - stream.CountBelow(lastDelivered.Next);
        }
        else
        {
            _elementCount = long.MaxValue; // The group is gone, so all its waiters get an error.
        }
    }
}
