using System.Runtime.InteropServices;
using Flotilla.Calls.Sessions;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls;

/// <summary>
/// Executes many commands together, more cheaply than one call for each. The writes for one shard make their first attempt as one
/// <see cref="ShardBatch"/>, which usually completes them. Reads, and writes that the batch could not send or complete, each become a
/// <see cref="ClientCall"/>. So only calls contain retry logic.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A write of a batch is sent as its own <see cref="WriteCall"/> would send it. So the shard can't tell the two apart.</item>
/// <item>A write of a batch is complete only if the shard has executed it. After any other reply, a call takes over the write with its
/// session and sequence number or its idempotency key, and decides whether to retry.</item>
/// <item>The writes for a shard are sent either all as a batch or all as calls, so they arrive in order.</item>
/// </list>
/// </remarks>
/// <param name="books">The sessions of this process.</param>
/// <param name="terms">The settings that all commands share, such as the deadline. Its command is ignored.</param>
/// <param name="inDoubt">Another process may have executed earlier attempts of the writes.</param>
/// <param name="expected">The expected number of commands.</param>
public sealed class CallBatch(SessionBooks books, ReplicaRequest terms, bool inDoubt, int expected)
{
    private readonly List<ShardBatch> _shards = [];

    // For each command, where its outcome will be: in its call if it has one, and otherwise at a position in a shard's batch.
    private readonly List<(ShardBatch? Shard, int Position, ClientCall? Call)> _entries = new(expected);

    /// <summary>The number of commands.</summary>
    public int Count => _entries.Count;

    /// <summary>The writes, by shard. After <see cref="TakeCalls"/>, only the batches that have begun remain.</summary>
    public IReadOnlyList<ShardBatch> Shards => _shards;

    /// <summary>Adds a command.</summary>
    /// <param name="command">A read or a write. A batch may not both read and write one key.</param>
    /// <param name="shard">The shard of its key, by the same routing table for all commands; default if it is not known.</param>
    /// <param name="shards">How many shards there are, for an estimate of the memory.</param>
    public void Add(in Command command, ShardId shard, int shards)
    {
        if (command.IsRead)
        {
            _entries.Add((null, 0, new ReadCall(books.Targets, terms with { Command = command })));
            return;
        }

        var batch = BatchOf(shard, shards);
        _entries.Add((batch, batch.Add(in command), null));
    }

    /// <summary>
    /// Call this after <see cref="ShardBatch.Begin"/> of all <see cref="Shards"/>. Returns the calls of all other commands, in order.
    /// </summary>
    public IReadOnlyList<ClientCall> TakeCalls()
    {
        // The writes of a batch that could not begin are sent as individual calls.
        _shards.RemoveAll(static shard => !shard.HasBegun);
        List<ClientCall>? calls = null;
        foreach (ref var entry in CollectionsMarshal.AsSpan(_entries))
        {
            if (entry.Shard is { HasBegun: false } shard)
            {
                entry.Call = new WriteCall(shard.Book, shard.RequestOf(entry.Position), inDoubt);
            }

            if (entry.Call is { } call)
            {
                calls ??= [];
                calls.Add(call);
            }
        }

        return calls ?? (IReadOnlyList<ClientCall>)[];
    }

    /// <summary>
    /// Call this after <see cref="ShardBatch.End"/> of all <see cref="Shards"/>. Returns a call for each write without a result, in order,
    /// with the outcome to pass to its <see cref="ClientCall.Answered"/>. Null if all writes have results.
    /// </summary>
    public List<(ClientCall Call, Outcome Outcome)>? TakeUnfinished()
    {
        List<(ClientCall, Outcome)>? unfinished = null;
        foreach (ref var entry in CollectionsMarshal.AsSpan(_entries))
        {
            var position = entry.Position;
            if (entry.Shard is { HasBegun: true } shard && !shard.HasResult(position))
            {
                entry.Call = WriteCall.AfterAttempt(shard.Book, shard.RequestOf(position), in shard.Target, shard.TicketOf(position));
                unfinished ??= [];
                unfinished.Add((entry.Call, shard.Outcomes[position]));
            }
        }

        return unfinished;
    }

    /// <summary>The outcome of a command. Valid once all calls have finished.</summary>
    /// <param name="number">Counts the commands from 0, in the order in which they were added.</param>
    public ref readonly Outcome OutcomeOf(int number)
    {
        var entry = _entries[number];
        return ref entry.Call is { } call ? ref call.Outcome : ref entry.Shard!.Outcomes[entry.Position];
    }

    private ShardBatch BatchOf(ShardId shard, int shards)
    {
        foreach (var known in _shards)
        {
            if (known.Shard == shard)
            {
                return known;
            }
        }

        // Preallocate for 1.5 times the commands that an even distribution would give this shard, which is usually enough.
        var expectedWrites = shards > 1 ? Math.Max(1, _entries.Capacity * 3 / 2 / shards) : _entries.Capacity;
        _shards.Add(new ShardBatch(shard, books.Of(shard), terms.Forward, terms.Deadline, expectedWrites) { IsInDoubt = inDoubt });
        return _shards[^1];
    }
}
