using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Node;

/// <summary>
/// The Redis commands that one client has waiting, if all only read: one <see cref="RedisRead"/> for each replica of this node. It is used
/// again and again, so a read needs no call and allocates nothing. It is only a first try: a command that it does not answer becomes a
/// call. Of each slot it answers the first commands, so they keep their order. One task uses it.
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
    /// <param name="head">What holds for all, but with the room for each reply, on average.</param>
    ValueTask<bool> RunAsync(BatchHead head);

    /// <summary>Takes the next reply of a replica, and how many records its command has found. False if there is none.</summary>
    bool TryTakeReply(int number, out ReadOnlyMemory<byte> reply, out int found);

    /// <summary>Ends its use, after it has run. Its replies become invalid.</summary>
    void Return();
}
