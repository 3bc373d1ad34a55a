using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Saving;

/// <summary>
/// A fingerprint of a replica's state for backups. Two marks of one replica are equal only if it has applied no transaction of several
/// shards in between, no slot has come or gone, and no register epoch has run. A snapshot replaces the table, and so changes the mark too.
/// </summary>
public sealed record BackupMark(object Table, long Transactions, SlotEpochs Slots, long LastLineage, uint ModeEpoch);
