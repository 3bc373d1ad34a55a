using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Hosting.Epochs;

namespace Flotilla.Storage.Checkpoints;

/// <summary>
/// Saves and recovers the <i>register state</i> of a Raft group: the writes of the modes <c>quorum</c> and <c>async</c>, which bypass
/// the Raft log. On disk, that state is a checkpoint file plus the later register records in the write-ahead log.
/// </summary>
public static class RegisterDisk
{
    /// <summary>
    /// The register state with which a replica starts; null if there never was any. Reads all of it from the disk. Thread-safe.
    /// </summary>
    /// <exception cref="CheckpointMissingException">A checkpoint that the log needs is missing.</exception>
    /// <exception cref="CheckpointCorruptException">The checkpoint is damaged, or belongs to another log.</exception>
    /// <exception cref="CheckpointFormatException">
    /// The checkpoint or a record is undamaged, but this release cannot read its content.
    /// </exception>
    /// <exception cref="WalCorruptException">A record is damaged.</exception>
    public static RegisterRecovery? Recover(CheckpointStore checkpoints, Wal wal, GroupId group)
    {
        ArgumentNullException.ThrowIfNull(checkpoints);
        ArgumentNullException.ThrowIfNull(wal);
        var numbers = wal.RegisterNumbers(group);
        var info = checkpoints.Recover(group, numbers);
        if (numbers.Last == 0)
        {
            return null;
        }

        var recovery = info is null ? new RegisterRecovery() : Read(checkpoints, info);
        var lastInCheckpoint = info?.Through ?? 0;
        foreach (var (number, bytes) in wal.RecoveredRegisters(group))
        {
            if (number > lastInCheckpoint)
            {
                Apply(recovery, group, number, bytes);
            }
        }

        return recovery;
    }

    /// <summary>
    /// Writes a durable checkpoint. After this <see cref="Wal.ReleaseRegisters"/> may release the log's records up to
    /// <paramref name="through"/>.
    /// </summary>
    /// <param name="checkpoints">The files.</param>
    /// <param name="group">The group.</param>
    /// <param name="through">
    /// The result of <see cref="Wal.AppendRegisters"/> for the last record that the checkpoint includes. That record must be durable.
    /// </param>
    /// <param name="checkpoint">The replica's state.</param>
    /// <param name="throttle">
    /// Awaited before each block with the bytes written so far and the size of the block. It may cancel the checkpoint by throwing.
    /// Without it, the checkpoint is written before this method returns.
    /// </param>
    /// <exception cref="IOException">
    /// The disk failed, or <paramref name="throttle"/> cancelled. The previous checkpoint stays, and nothing may be released.
    /// </exception>
    public static async Task<CheckpointInfo> WriteAsync(
        CheckpointStore checkpoints, GroupId group, ulong through, RegisterCheckpoint checkpoint, Func<long, int, Task>? throttle = null)
    {
        ArgumentNullException.ThrowIfNull(checkpoints);
        ArgumentNullException.ThrowIfNull(checkpoint);
        using var writer = checkpoints.Create(group, through);
        var blocks = new RegisterCheckpointWriter(checkpoint);
        while (blocks.TryWrite(out var block))
        {
            if (throttle is not null)
            {
                await throttle(writer.Bytes, block.Length);
            }

            writer.Append(block.Span);
        }

        return writer.Complete();
    }

    private static RegisterRecovery Read(CheckpointStore checkpoints, CheckpointInfo info)
    {
        using var reader = checkpoints.OpenRead(info.Group);
        var blocks = new RegisterCheckpointReader();
        try
        {
            while (reader.TryRead(out var block))
            {
                blocks.Read(block);
            }

            return blocks.Complete();
        }
        catch (MalformedPayloadException e)
        {
            throw new CheckpointFormatException(
                $"The checkpoint {info.FileName} can't be used: {e.Message} Run the release that wrote it. {Rebuilding.Advice}");
        }
    }

    private static void Apply(RegisterRecovery recovery, GroupId group, ulong number, ReadOnlyMemory<byte> bytes)
    {
        try
        {
            foreach (var record in RegisterRecordCodec.Decode(bytes))
            {
                recovery.Apply(record);
            }
        }
        catch (MalformedPayloadException e)
        {
            throw new CheckpointFormatException(
                $"Register record {number} of group {group} in the log can't be used: {e.Message} "
                + $"Run the release that wrote it. {Rebuilding.Advice}");
        }
    }
}
