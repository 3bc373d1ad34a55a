using Flotilla.Raft;
using Flotilla.Registers;

namespace Flotilla.Shards.Hosting.Epochs;

/// <summary>A message from this replica to another voter, in the leaderless modes quorum and async. It may get lost.</summary>
/// <param name="To">The node.</param>
/// <param name="ToIncarnation">The node's data directory. Another directory must drop the message.</param>
/// <param name="Message">The message, which must never change.</param>
/// <param name="After">The number of the disk write that must be durable before the message is sent; 0 for none.</param>
public readonly record struct RegisterSend(NodeId To, Incarnation ToIncarnation, RegisterMessage Message, PersistNumber After);
