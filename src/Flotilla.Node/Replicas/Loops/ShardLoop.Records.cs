using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Image;

namespace Flotilla.Node.Replicas.Loops;

/// <content>Carries out what replicas want from the records on disk.</content>
internal sealed partial class ShardLoop
{
    private readonly UnwrittenChanges _unwritten;
    private readonly List<(HostedReplica, StateCheckpoint)> _checkpoints = [];

    /// <summary>Tells the replicas of this pass how much memory they have, and adds those whose checkpoints are due.</summary>
    private void LimitRecords()
    {
        foreach (var hosted in _touched)
        {
            _unwritten.Note(hosted);
        }

        _unwritten.DiskBytes = _services.Records.MaxCheckpointBytes;
        _unwritten.Throttle(_services.Records.Writer.WaitedForCompactionsMs);
        if (_unwritten.AreDue)
        {
            _replicas.FindAll(hosted => _unwritten.LagOf(hosted) != CheckpointLag.None).ForEach(_touch);
        }

        foreach (var hosted in _touched)
        {
            hosted.Replica.Saves.Lag = _unwritten.LagOf(hosted);
            hosted.Cache.Limit(hosted.Replica.Cache!);
        }
    }

    private void CarryRecords(HostedReplica hosted, ReplicaOutput output, Instant now)
    {
        _unwritten.Note(hosted);
        if (output.Reads.Count > 0)
        {
            _services.Records.Readers.Read(hosted, output.Reads, now);
        }

        SnapshotEffects.Carry(_services, hosted, output);
        if (output.Checkpoint is { } checkpoint)
        {
            _checkpoints.Add((hosted, checkpoint));
        }
    }

    private void WriteCheckpoints()
    {
        if (_checkpoints.Count > 0)
        {
            _services.Records.Writer.Write([.. _checkpoints]);
            _checkpoints.Clear();
        }
    }
}
