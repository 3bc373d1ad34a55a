using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>
/// A fast path for one client's pipelined Redis commands, if all of them only read. The commands are collected in one
/// <see cref="RedisRead"/> for each local replica. Instances are reused, so a read needs no gateway call and allocates nothing.
/// <para>A command that gets no reply here must be repeated as a normal call. In each slot, the answered commands come before the
/// unanswered ones. If the order is kept across shards, that holds for the whole pipeline. Only one task may use an instance.</para>
/// </summary>
public interface ILocalReads
{
    /// <summary>What is left of a request's time, in milliseconds; 1 at least.</summary>
    int LeftMs { get; }

    /// <summary>Returns the batch to which a command for this slot must be added.</summary>
    /// <param name="slot">The slot.</param>
    /// <param name="number">The number of that batch, for <see cref="TryTakeReply"/>.</param>
    RedisRead For(Slot slot, out int number);

    /// <summary>Runs the commands. Await it once; the result is always true.</summary>
    /// <param name="head">The settings common to all commands. Its size limit is meant per reply, on average, and not in total.</param>
    /// <param name="keepsOrder">Whether commands for different shards must take effect in their order.</param>
    ValueTask<bool> RunAsync(BatchHead head, bool keepsOrder);

    /// <summary>
    /// Takes the next reply of a replica, and how many records its command has found. False if there is none. Call it for each command, in
    /// their order.
    /// </summary>
    bool TryTakeReply(int number, out ReadOnlyMemory<byte> reply, out int found);

    /// <summary>Releases this instance after it has run. Its replies become invalid.</summary>
    void Return();
}
