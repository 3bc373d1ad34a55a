using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Saving;

/// <summary>
/// A fingerprint of a replica's state, which lets a backup check that its snapshots of several shards are consistent with each other. Two
/// marks of one replica are equal only if, between them, the replica has applied no transaction over several shards, has gained or lost no
/// slot, and has not run in mode quorum or async.
/// </summary>
/// <param name="Table">The replica's table of transactions, compared by reference. Installing a Raft snapshot replaces it.</param>
/// <param name="Transactions">A counter that rises whenever a transaction over several shards commits or ends here.</param>
/// <param name="Slots">The slots that the shard owns.</param>
/// <param name="LastLineage">A counter that rises whenever the shard receives slots.</param>
/// <param name="ModeEpoch">A counter that rises whenever a period in mode quorum or async begins or ends.</param>
public sealed record BackupMark(object Table, long Transactions, SlotEpochs Slots, long LastLineage, uint ModeEpoch);
