using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;

namespace Flotilla.Simulation.Nodes;

/// <summary>
/// A node's state for the registers of one replica: messages that wait for the disk, and the data that the disk should have.
/// </summary>
public sealed class HostedRegisters
{
    private bool _isOver;
    private long _bytes;

    /// <summary>Messages that wait for the disk, in order.</summary>
    public List<RegisterSend> WaitingSends { get; } = [];

    /// <summary>The last acknowledged persist.</summary>
    public PersistNumber Durable { get; private set; }

    /// <summary>The number of the last register record in the log at the start; 0 for none.</summary>
    public ulong LastAtStart { get; private set; }

    /// <summary>The data that the disk has acknowledged, over all starts.</summary>
    public RegisterRecovery OnDisk { get; private set; } = new();

    /// <summary>A checkpoint has begun and not ended.</summary>
    public bool CheckpointUnderWay { get; set; }

    /// <summary>A new process has started.</summary>
    /// <param name="recovered">The data on its disk; this object may change it.</param>
    /// <param name="lastAtStart">The number of the last record there.</param>
    public void Started(RegisterRecovery recovered, ulong lastAtStart)
    {
        WaitingSends.Clear();
        (Durable, LastAtStart, CheckpointUnderWay, _isOver, OnDisk) = (default, lastAtStart, false, false, recovered);
    }

    /// <summary>The log's number for a persist of this process. Without a persist, the last number at the start.</summary>
    public ulong NumberOf(PersistNumber persist) => LastAtStart + persist.Value;

    /// <summary>The replica begins to write this to disk.</summary>
    public void Emitted(RegisterEffect.Persist persist)
    {
        foreach (var record in persist.Records)
        {
            // After an epoch, only a few milestones are left to store.
            _isOver |= record is RegisterRecord.Milestone { Kind: MilestoneKind.Ended };
            _bytes += record is RegisterRecord.Held held ? held.Item.Cost : 40;
        }
    }

    /// <summary>The disk has acknowledged a persist.</summary>
    public void Acknowledged(RegisterEffect.Persist persist)
    {
        foreach (var record in persist.Records)
        {
            OnDisk.Apply(record);
        }

        Durable = persist.Number;
    }

    /// <summary>A checkpoint is due.</summary>
    public bool WantsCheckpoint(long bytes) => !CheckpointUnderWay && (_isOver || _bytes > bytes) && Durable.Value > 0;

    /// <summary>A checkpoint is durable.</summary>
    public void Forgot() => (_isOver, _bytes) = (false, 0);
}
