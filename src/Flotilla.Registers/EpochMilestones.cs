namespace Flotilla.Registers;

/// <summary>
/// The last register epoch that a replica has opened, sealed and ended. The replica records each of these steps on its disk as a
/// <i>milestone</i>, so that a crash cannot undo the step. Epochs follow each other, so only the highest milestone of each kind matters.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. To end the epoch, the leader
/// <i>seals</i> it, which stops writes, and then <i>merges</i> the overlays into the state through the Raft log. See
/// docs/internals/registers.md, "Epochs".</para>
/// </summary>
/// <remarks>
/// A milestone stands for a committed entry. A starting replica therefore applies its log up to the highest milestone without asking
/// others. For an epoch e, each milestone permits the replica to do one thing:
/// <list type="bullet">
/// <item><c>opened(e)</c>: to serve e. Without it, a replica that had served e could restart without knowing that its log is
/// committed up to Open. An async replica could then not serve alone.</item>
/// <item><c>sealed(e)</c>: to answer a merge read of e. From then on the replica stores nothing in e. Without it, a replica that
/// the leader has read could forget the seal in a crash, serve e again, and accept writes that the merge has not read.</item>
/// <item><c>ended(e)</c>: to delete the overlay of e, but no later one.</item>
/// </list>
/// </remarks>
/// <param name="Opened">The last epoch that was opened.</param>
/// <param name="Sealed">The last epoch that was sealed.</param>
/// <param name="Ended">The last epoch that has ended.</param>
/// <param name="Through">The highest index of an entry with a milestone. The log is known to be committed up to here.</param>
public readonly record struct EpochMilestones(RegisterEpoch Opened, RegisterEpoch Sealed, RegisterEpoch Ended, ulong Through)
{
    /// <summary>A copy of these milestones that also includes the given milestone.</summary>
    public EpochMilestones With(RegisterRecord.Milestone milestone)
    {
        ArgumentNullException.ThrowIfNull(milestone);
        var raised = this with { Through = Math.Max(Through, milestone.Index) };
        return milestone.Kind switch
        {
            MilestoneKind.Opened => raised with { Opened = RegisterEpoch.Max(Opened, milestone.Epoch) },
            MilestoneKind.Sealed => raised with { Sealed = RegisterEpoch.Max(Sealed, milestone.Epoch) },
            _ => raised with { Ended = RegisterEpoch.Max(Ended, milestone.Epoch) },
        };
    }
}
