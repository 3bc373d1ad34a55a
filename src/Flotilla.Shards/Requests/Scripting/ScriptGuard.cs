namespace Flotilla.Shards.Requests.Scripting;

/// <summary>
/// The precondition of a logged batch with Lua scripts, for optimistic concurrency control. The leader runs the scripts before it logs
/// their writes, and replicas apply these writes only if the slot is still in the state that the leader saw. That state is identified by
/// the slot's <em>mark</em>, a value that changes with every write to the slot (<c>ScriptGuards</c>).
/// </summary>
/// <param name="Mark">The mark that the batch's slot must have.</param>
/// <param name="Next">The value from which the slot's new mark is derived once the whole batch has run. If the leader has run another
/// batch on top of this one, that batch expects the new mark. It is also the seed of the batch's random picks.</param>
/// <param name="DueMs">The earliest expiry of the records that the batch has found or listed; 0 if none expires.</param>
public sealed record ScriptGuard(ulong Mark, ulong Next, long DueMs);
