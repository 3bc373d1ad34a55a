using Flotilla.Data;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State;

/// <summary>
/// Hashes the whole replicated state of a shard (<see cref="StateMachine.StateDigest"/>), so that replicas can be compared.
/// </summary>
internal static class StateHash
{
    /// <param name="machine">The state.</param>
    /// <param name="records">All its records.</param>
    /// <param name="checksum">The checksum of its log, which changes with every entry; none to compare the results of two logs.</param>
    public static ulong Of(StateMachine machine, IRecordView records, Raft.Checksum checksum)
    {
        var hash = new StableHash(0);
        hash.Add((ulong)machine.LogTimeMs);
        if (!checksum.IsNone)
        {
            hash.Add(checksum.Value);
        }

        foreach (var (epoch, slotCount) in machine.Ownership.Slots.Runs())
        {
            hash.Add(((ulong)epoch.Value << 32) | (uint)slotCount);
        }

        hash.Add([.. machine.Ownership.Encoded, .. machine.Transactions.Snapshot().Encode().Span, .. machine.Guards.Encode().Span]);
        var jointBit = machine.IsConfigurationJoint ? 1UL : 0;
        hash.Add((machine.ConfigurationIndex.Value << 1) | jointBit);
        machine.Epochs.AddTo(ref hash);
        hash.Add(((ulong)machine.Renewal.ModeEpoch << 32) | machine.Renewal.Mark);
        hash.Add(machine.Renewal.EventsFrom);
        machine.Sessions.AddTo(ref hash);
        machine.IdempotencyKeys.AddTo(ref hash);
        var recordHasher = new RecordHasher(hash);
        records.Visit([], ref recordHasher);
        return recordHasher.Hash.Value;
    }

    private struct RecordHasher(StableHash hash) : IRecordVisitor
    {
        public StableHash Hash = hash;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Hash.Add(key);
            Hash.Add(value);
            Hash.Add(((ulong)version.SlotEpoch << 32) | version.ModeEpoch);
            Hash.Add(version.Counter);
            Hash.Add(version.Sub);
            Hash.Add((ulong)expiresAtMs);
            return true;
        }
    }
}
