using Flotilla.Data;
using Flotilla.Registers.Overlays;

namespace Flotilla.Registers;

/// <summary>
/// Rebuilds a replica's state for the leaderless modes after a restart. It starts from a checkpoint, if there is one, and replays the
/// records of the write-ahead log in order. Replaying records from before the checkpoint is harmless.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. <i>Milestones</i> record which
/// epochs the replica has opened, sealed and ended.</para>
/// </summary>
public sealed class RegisterRecovery
{
    /// <summary>An empty disk.</summary>
    public RegisterRecovery()
    {
    }

    /// <summary>A disk with a checkpoint.</summary>
    /// <param name="milestones">Its milestones.</param>
    /// <param name="items">Its overlay; null if the caller adds the items to <see cref="Overlay"/> one by one.</param>
    public RegisterRecovery(EpochMilestones milestones, IRecordView? items = null)
    {
        Milestones = milestones;
        if (items is not null)
        {
            Overlay.Load(items);
        }
    }

    /// <summary>The milestones.</summary>
    public EpochMilestones Milestones { get; private set; }

    /// <summary>The overlay of the last opened epoch; empty if that epoch has ended.</summary>
    public Overlay Overlay { get; private set; } = new();

    /// <summary>Applies the next record of the log.</summary>
    public void Apply(RegisterRecord record)
    {
        switch (record)
        {
            case RegisterRecord.Milestone milestone:
                // The overlay is cleared when a new epoch begins or the current one ends. Replayed milestones of earlier epochs must not
                // clear it, and neither must a Reopen, whose origin is already opened.
                var beginsNewEpoch = milestone.Kind == MilestoneKind.Opened && milestone.Origin > Milestones.Opened;
                var endsCurrentEpoch = milestone.Kind == MilestoneKind.Ended && milestone.Epoch >= Milestones.Opened;
                if (beginsNewEpoch || endsCurrentEpoch)
                {
                    Overlay = new Overlay();
                }

                Milestones = Milestones.With(milestone);
                break;
            case RegisterRecord.Held held when held.Epoch > Milestones.Ended:
                _ = Overlay.Put(held.Item, 0);
                break;
            case RegisterRecord.Held:
                break; // A record from before the checkpoint, of an epoch that has ended.
            default:
                throw new InvalidOperationException($"There is no record {record}.");
        }
    }
}

/// <summary>A replica's register state for a checkpoint file, which replaces older records. Any thread may read it.</summary>
/// <param name="Through">It includes everything up to this persist.</param>
/// <param name="Milestones">The milestones.</param>
/// <param name="Items">The overlay, as <see cref="RegisterRecovery"/> reads it.</param>
public sealed record RegisterCheckpoint(PersistNumber Through, EpochMilestones Milestones, IRecordView Items);
