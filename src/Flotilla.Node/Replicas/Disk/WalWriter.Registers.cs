using Flotilla.Node.Replicas.Loops;
using Flotilla.Registers;

namespace Flotilla.Node.Replicas.Disk;

/// <content>
/// Register records (the writes of the modes quorum and async), and the checkpoint files that replace them. A checkpoint is queued
/// behind the writes that it contains. So the writer knows the number of the checkpoint's last record, and makes that record durable
/// before it passes the checkpoint on. After any crash, a checkpoint therefore contains nothing that the log has not stored.
/// </content>
internal sealed partial class WalWriter
{
    /// <summary>
    /// Bytes of register records after which a replica needs a checkpoint, if they are also more than twice what its registers
    /// hold. So the log needs only a few segments for them, and the cost of checkpoints stays in proportion.
    /// </summary>
    internal const long MaxRegisterBytes = 16 << 20;

    /// <summary>Reports the end of a checkpoint. Any thread.</summary>
    /// <param name="hosted">The replica.</param>
    /// <param name="through">The last register record that the durable checkpoint includes; 0 if it failed.</param>
    public void EndCheckpoint(HostedReplica hosted, ulong through)
    {
        var job = WalJob.Rent();
        job.CheckpointsEnded.Add((hosted, through));
        Submit(job);
    }

    private void AppendRegisters(WalJob job)
    {
        foreach (var (hosted, persist) in job.RegisterPersists)
        {
            hosted.OnDisk.Registers.Number = _wal.AppendRegisters(hosted.Genesis.Group, _records.Encode(persist.Records));
            hosted.OnDisk.Registers.Appended = persist.Number;
            MarkReportDue(hosted);
        }

        foreach (var (hosted, checkpoint) in job.Checkpoints)
        {
            // If this process has written no record (number 0), the checkpoint contains what the start has recovered from the log.
            var lastWritten = hosted.OnDisk.Registers.Number;
            var through = lastWritten > 0 ? lastWritten : _wal.RegisterNumbers(hosted.Genesis.Group).Last;
            _checkpoints.Add((hosted, checkpoint, through));
        }

        foreach (var (hosted, through) in job.CheckpointsEnded)
        {
            hosted.OnDisk.Registers.CheckpointRequested = false;
            _wal.ReleaseRegisters(hosted.Genesis.Group, through);
        }
    }

    /// <summary>
    /// Passes checkpoints on. All records in them are durable: each write of registers requests a sync, and was appended in this
    /// batch or an earlier one.
    /// </summary>
    private void HandOverCheckpoints()
    {
        foreach (var (hosted, checkpoint, through) in _checkpoints)
        {
            _relief.WriteCheckpoint(hosted, checkpoint, through);
        }

        _checkpoints.Clear();
    }

    /// <summary>Adds to <see cref="_reports"/> which of a replica's writes have become durable: Raft's, and those of registers.</summary>
    private void AddReports(HostedReplica hosted)
    {
        if (hosted.OnDisk.Appended != hosted.OnDisk.Reported)
        {
            hosted.OnDisk.Reported = hosted.OnDisk.Appended;
            _reports.Add(LoopInput.ForPersisted(hosted, hosted.OnDisk.Appended));
        }

        var registers = hosted.OnDisk.Registers;
        if (registers.Appended == registers.Reported)
        {
            return;
        }

        registers.Reported = registers.Appended;
        _reports.Add(LoopInput.ForRegistersPersisted(hosted, registers.Appended));
        RequestCheckpointIfDue(hosted, registers);
    }

    // One checkpoint is written at a time. A shard that never gets its turn here is asked once it holds the log's oldest segment.
    private void RequestCheckpointIfDue(HostedReplica hosted, RegistersOnDisk registers)
    {
        var mayRequest = !registers.CheckpointRequested && !_relief.IsWriting();
        if (mayRequest && _wal.RegisterBytes(hosted.Genesis.Group) > Math.Max(MaxRegisterBytes, 2 * registers.OverlayBytes))
        {
            registers.CheckpointRequested = true;
            _relief.RequestCheckpoint(hosted.Genesis.Group);
        }
    }
}
