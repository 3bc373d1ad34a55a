using Flotilla.Raft;

namespace Flotilla.Shards;

/// <summary>A write that waits at the leader, and has had no effect.</summary>
/// <param name="Id">Identifies the request in the answer.</param>
/// <param name="Command">The write.</param>
/// <param name="Deadline">When it is refused.</param>
internal sealed record PendingWrite(RequestId Id, Command Command, Instant Deadline);
