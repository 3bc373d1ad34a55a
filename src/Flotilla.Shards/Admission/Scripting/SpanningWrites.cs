using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// Orders transactions over several slots with Lua scripts, at the leader. Scripts wait in one queue per slot, and run in groups called
/// <em>rounds</em> (<see cref="ScriptQueues"/>). A <em>step</em> of a transaction (such as its Prepare) may write to several slots, so it
/// can't join a single queue. It waits here instead.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A step waits for one round in each queue that exists when the step arrives.</item>
/// <item>Until the step has passed, no further round begins in any of its slots. So it never changes what a running script reads.</item>
/// <item>A round that a step waits for is held up only by older steps. So there is no deadlock, and neither kind starves.</item>
/// </list>
/// </remarks>
internal sealed class SpanningWrites
{
    private readonly List<Step> _steps = [];

    public void Add(HeldWrite write, Slot[] slots, IEnumerable<Slot> slotsWithQueues) =>
        _steps.Add(new Step(write, slots, [.. slotsWithQueues]));

    /// <summary>Whether the next round of a slot must wait for a step: one that writes to the slot, and awaits only other slots.</summary>
    public bool HoldsUp(Slot slot)
    {
        foreach (var step in _steps)
        {
            if (!step.AwaitedRounds.Contains(slot) && step.Slots.Contains(slot))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Called when a round has ended. Removes and returns the steps that wait for no other round, oldest first.</summary>
    public List<HeldWrite> TakeAfterRound(Slot slot)
    {
        foreach (var step in _steps)
        {
            step.AwaitedRounds.Remove(slot);
        }

        var taken = _steps.FindAll(static step => step.AwaitedRounds.Count == 0);
        _steps.RemoveAll(static step => step.AwaitedRounds.Count == 0);
        return taken.ConvertAll(static step => step.Write);
    }

    public void ForgetRefused() => _steps.RemoveAll(static step => !step.Write.IsHeld);

    /// <summary>A waiting step, with all its slots, and those slots whose present round must end before it passes.</summary>
    private sealed record Step(HeldWrite Write, Slot[] Slots, HashSet<Slot> AwaitedRounds);
}
