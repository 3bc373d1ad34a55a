using Flotilla.Redis;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Advances the log time at the beginning of an entry, and removes the records that have expired by then. The <em>log time</em> is the
/// latest timestamp in the shard's log. Expiry depends on it and not on a local clock, so all replicas remove the same records at the same
/// entry.
/// </summary>
internal sealed class Expiration(StateMachine machine, FieldRemoval fields)
{
    private bool IsDue => machine.Expiry.MayBeDue(machine.LogTimeMs);

    /// <summary>Advances the log time to the stamp of an entry with the given number of commands, and removes expired records.</summary>
    public IEnumerable<Pause> AdvanceTo(long stampMs, int commands)
    {
        // The log time never goes back, not even for the lower stamp of a new leader that did not know the last one.
        machine.LogTimeMs = machine.Lifetimes.Advance(machine.LogTimeMs, stampMs);
        machine.Lifetimes.RemoveExpired(machine.LogTimeMs, commands);

        // A hold stops expiry in one slot while a script runs. It ends at its deadline at the latest.
        machine.Guards.Holds.EndUpTo(machine.LogTimeMs);
        return IsDue ? RemoveRecords() : [];
    }

    private IEnumerable<Pause> RemoveRecords()
    {
        var removalsLeft = StateMachine.MaxExpiredPerEntry;
        while (removalsLeft > 0 && IsDue)
        {
            var keys = machine.Expiry.Take(machine.LogTimeMs, removalsLeft);
            if (keys.Count == 0 && IsDue)
            {
                yield return Pause.ForRecords; // The index itself is on disk.
                continue;
            }

            removalsLeft -= keys.Count;

            // The last key may be that of a garbage record, which lists the pages of a deleted collection. Its expiry removes those pages.
            var endsWithGarbage = keys is [.., var last] && HiddenKeys.Is(HiddenKind.Garbage, last);

            // It may also be the timer of a hash, whose expiry removes the hash's expired fields.
            var endsWithTimer = HiddenKeys.Is(HiddenKind.Timer, keys.LastOrDefault());
            var records = keys.SkipLast(endsWithGarbage || endsWithTimer ? 1 : 0);
            foreach (var pause in machine.Store.ForEach(records, static key => key, machine.Writer.Expire))
            {
                yield return pause;
            }

            if (endsWithGarbage)
            {
                var garbage = new GarbageRemoval();
                foreach (var pause in garbage.Collect(keys[^1], removalsLeft, machine.Store, machine.Expiry, machine.LogTimeMs))
                {
                    yield return pause;
                }

                removalsLeft -= garbage.Removed;
            }
            else if (endsWithTimer)
            {
                foreach (var pause in fields.Run(keys[^1]))
                {
                    yield return pause;
                }

                removalsLeft -= fields.Removed;
            }
        }
    }
}
