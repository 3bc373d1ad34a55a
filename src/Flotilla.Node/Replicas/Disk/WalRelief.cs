using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Registers;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// The callbacks with which the writer of the write-ahead log gets replicas to free old segments. Raft entries are freed by a snapshot.
/// Register records (the writes of the modes quorum and async) are freed by a checkpoint. The callbacks run on the writing thread, so they
/// must not block.
/// </summary>
/// <param name="LetGo">Asks a group's replica to free all entries up to the first index, and up to the second one as far as a
/// snapshot contains them. The replica may answer with <see cref="SegmentReclaimer.Refuse"/>.</param>
/// <param name="RequestCheckpoint">Asks a group's replica for a checkpoint of its registers.</param>
/// <param name="IsWriting">A snapshot or a checkpoint is being written, or waits to be.</param>
/// <param name="WriteCheckpoint">Writes a checkpoint that includes all register records up to that number; then calls
/// <see cref="WalWriter.EndCheckpoint"/>.</param>
internal sealed record WalRelief(
    Action<GroupId, LogIndex, LogIndex> LetGo,
    Action<GroupId> RequestCheckpoint,
    Func<bool> IsWriting,
    Action<HostedReplica, RegisterCheckpoint, ulong> WriteCheckpoint)
{
    /// <summary>Frees nothing.</summary>
    public static WalRelief None { get; } = new(static (_, _, _) => { }, static _ => { }, static () => false, static (_, _, _) => { });
}
