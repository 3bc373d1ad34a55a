using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Image;
using Flotilla.Storage.Checkpoints;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Writes the checkpoints of registers, which hold the writes of the modes quorum and async, on a thread of its own. Each result goes to
/// the replica's loop as an input. If the disk fails here, only a checkpoint is lost.
/// </summary>
/// <param name="checkpoints">The files.</param>
/// <param name="ended">Called after each checkpoint, with the last register record that the durable file includes; 0 if it failed.</param>
/// <param name="fatal">Called when the node can't continue.</param>
/// <param name="log">The log.</param>
internal sealed class RegisterCheckpointWriter(
    CheckpointStore checkpoints, Action<HostedReplica, ulong> ended, Action<Exception> fatal, ILogger log) : IAsyncDisposable
{
    private static readonly TimeSpan PauseAfterFailure = TimeSpan.FromMilliseconds(500);

    private readonly WorkLane _lane = new("register-checkpoints", e => fatal(FailureOf(e)));

    /// <summary>The records, which share the disk.</summary>
    public required LocalRecords Records { get; init; }

    /// <summary>The throttle for the node's bulk work.</summary>
    public BulkThrottle Throttle { get; init; } = new();

    /// <summary>Whether the log has outgrown its limit. Checkpoints then bypass the throttle, because the log waits for them.</summary>
    public Func<bool> IsLogTooLong { get; init; } = static () => false;

    /// <summary>Why the work is stalled, or null. Any thread.</summary>
    public Stall? Stall => _lane.Hangs ? Stall.Hangs("the work on a snapshot") : null;

    /// <summary>A checkpoint is being written, or waits to be. Any thread.</summary>
    public bool IsWriting => _lane.IsBusy;

    /// <summary>
    /// Writes a checkpoint to a durable file. Its contents are already durable in the log, up to the register record
    /// <paramref name="through"/>. If that is 0, the log has no such records, and no file is written.
    /// </summary>
    public void Write(HostedReplica hosted, RegisterCheckpoint checkpoint, ulong through) => _lane.Add(async () =>
    {
        if (hosted.IsGone)
        {
            return; // The checkpoint's file has been deleted, and must not be created again.
        }

        var durableThrough = 0UL;
        var failed = false;
        try
        {
            durableThrough = through > 0 ? await WriteFileAsync(hosted, checkpoint, through) : 0;
        }
        catch (IOException e)
        {
            failed = true;
            log.CheckpointFailed(hosted.Genesis.Shard, e.Message);
            await _lane.PauseAsync(PauseAfterFailure);
        }

        ended(hosted, durableThrough);
        hosted.Tell((_, _) => hosted.EndCheckpoint(failed));
    });

    /// <summary>Deletes the file of a group that this node no longer hosts, after the work under way. False if it may be left.</summary>
    public Task<bool> TryRemoveAsync(GroupId group)
    {
        var removed = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        _lane.Add(() =>
        {
            try
            {
                checkpoints.Remove(group);
                removed.SetResult(true);
            }
            catch (IOException)
            {
                removed.SetResult(false);
            }
        });
        return removed.Task;
    }

    /// <summary>Ends the thread. A checkpoint under way is cancelled.</summary>
    public ValueTask DisposeAsync() => _lane.DisposeAsync();

    private static NodeFailedException FailureOf(Exception e) => e as NodeFailedException ?? new NodeFailedException(
        $"Internal error in a checkpoint ({e.GetType().Name}: {e.Message}). "
            + "The node stops. Its data on the disk is safe. "
            + "Start it again, and report this with the log.",
        e);

    private async Task<ulong> WriteFileAsync(HostedReplica hosted, RegisterCheckpoint checkpoint, ulong through)
    {
        var start = Machine.Current.GetTimestamp();
        Records.RequireSpace(checkpoint.Items.Bytes + (checkpoint.Items.Count * ImageWriter.BytesBesideRecord));
        var info = await RegisterDisk.WriteAsync(checkpoints, hosted.Genesis.Group, through, checkpoint, async (written, block) =>
        {
            _lane.Stopping.ThrowIfCancellationRequested();
            Records.RequireSpace(block);
            _lane.BeginStep();
            if (!IsLogTooLong())
            {
                await Throttle.PayAsync(block, _lane.PauseAsync);
            }

            _lane.BeginStep(written); // The sync of the whole file may follow.
        });
        var took = Machine.Current.GetElapsedTime(start);
        log.CheckpointWritten(hosted.Genesis.Shard, checkpoint.Items.Count, info.Bytes, took);
        return info.Through;
    }
}
