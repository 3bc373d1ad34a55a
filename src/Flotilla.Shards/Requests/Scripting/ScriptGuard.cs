namespace Flotilla.Shards.Requests.Scripting;

/// <summary>The state on which the leader has run a batch with scripts. Replicas run the batch only on that state.</summary>
/// <param name="Mark">The mark that its slot must have.</param>
/// <param name="Next">What the slot's mark is made of once the whole batch has run. The next batch of the round expects that.</param>
/// <param name="DueMs">The earliest expiry of the records that the batch has found or listed; 0 if none expires.</param>
public sealed record ScriptGuard(ulong Mark, ulong Next, long DueMs);
