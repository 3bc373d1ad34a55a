using System.Globalization;
using Flotilla.Raft;
using Flotilla.Simulation.Nodes;
using Flotilla.Simulation.Workload;
using Flotilla.Topology;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// The accounts of one ledger always add up to 0 at every replica that has their slot. So no replica ever shows a part of an
/// atomic batch.
/// </summary>
public sealed class SumsStay(World world) : Invariant
{
    private readonly Dictionary<HostedReplica, LogIndex> _seen = [];

    /// <inheritdoc/>
    public override void Stepped(HostedReplica hosted)
    {
        var replica = hosted.Replica;
        if (_seen.GetValueOrDefault(hosted) == replica.LastApplied)
        {
            return;
        }

        _seen[hosted] = replica.LastApplied;
        foreach (var ledger in world.Ledgers)
        {
            if (!replica.Ownership.Slots.Slots.Contains(Slot.Of(Keys.Bytes(ledger.Accounts[0]))))
            {
                continue; // The slot is being moved, and may be incomplete here.
            }

            var sum = ledger.Accounts.Sum(account => hosted.Records.TryGet(Keys.Bytes(account), out var record)
                ? long.Parse(Keys.Text(record.Value), CultureInfo.InvariantCulture)
                : 0);
            if (sum != 0)
            {
                throw Broken($"{hosted.Name} has {sum} in {string.Join(" and ", ledger.Accounts)} at {replica.LastApplied}");
            }
        }
    }
}
