namespace Flotilla.Shards.Requests.Scripting;

/// <summary>Identifies the state on which the leader ran a batch with scripts. Replicas run the batch only on that same state.</summary>
/// <param name="Mark">The mark that the batch's slot must have.</param>
/// <param name="Next">The value from which the slot's mark is derived once the whole batch has run. The next batch of the round expects
/// that mark.</param>
/// <param name="DueMs">The earliest expiry of the records that the batch has found or listed; 0 if none expires.</param>
public sealed record ScriptGuard(ulong Mark, ulong Next, long DueMs);
