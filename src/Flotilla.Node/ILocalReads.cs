using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>
/// One client's pipelined Redis commands, if all of them only read: one <see cref="RedisRead"/> for each local replica. Instances are
/// reused, so a read needs no call and allocates nothing. This is only a first try: an unanswered command becomes a normal call. For each
/// slot the first commands are the ones answered, so they keep their order. Only one task may use an instance.
/// </summary>
public interface ILocalReads
{
    /// <summary>What is left of a request's time, in milliseconds; 1 at least.</summary>
    int LeftMs { get; }

    /// <summary>Where to add a command for a slot.</summary>
    /// <param name="slot">The slot.</param>
    /// <param name="number">Names the result for <see cref="TryTakeReply"/>.</param>
    RedisRead For(Slot slot, out int number);

    /// <summary>Runs the commands. Await it once; the result means nothing.</summary>
    /// <param name="head">The settings common to all commands, except that its size limit is the average for each reply.</param>
    ValueTask<bool> RunAsync(BatchHead head);

    /// <summary>Takes the next reply of a replica, and how many records its command has found. False if there is none.</summary>
    bool TryTakeReply(int number, out ReadOnlyMemory<byte> reply, out int found);

    /// <summary>Releases this instance after it has run. Its replies become invalid.</summary>
    void Return();
}
