using System.Buffers;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;
using Flotilla.Storage.Records;
using Flotilla.Testing.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Harness;

/// <summary>The record store of one process of a <see cref="Fleet"/>: its reads, checkpoints and streams.</summary>
/// <param name="node">The node, with its disk.</param>
/// <param name="group">The replica's group.</param>
/// <param name="later">Runs an input of the replica after so many microseconds, unless the process has ended.</param>
internal sealed class FleetRecords(FleetNode node, GroupId group, Action<long, Action<Replica, ClockReading>> later)
{
    private const long ChunkMicroseconds = 200;
    private const long CheckpointMicroseconds = 20_000;

    private readonly RecordStores _stores = new(node.RecordDisk) { Slabs = new CheckedSlabs() };
    private readonly ArrayBufferWriter<byte> _buffer = new();
    private readonly Dictionary<ulong, ImageStream> _streams = [];
    private ImageImport? _import;

    /// <summary>The last checkpoint; null if there is none.</summary>
    public LoadedState? Load(RaftRecovery log) => LoadedState.Recover(_stores, group, log);

    public RecordCache CreateStore() => _stores.Create().Records;

    /// <summary>All records of a replica, including those that are only on the disk.</summary>
    public IRecordView All(Replica replica) =>
        replica.Cache is { Records.IsWhole: false } cache ? ViewOf(cache.TakeCheckpoint()) : replica.Records;

    /// <summary>Gives an image that was just taken a view of the records on the disk.</summary>
    public void MakeReadable(StateImage image) => _ = ViewOf(image.Changes!);

    public void CarryOut(ReplicaOutput output)
    {
        if (output.Stream is { } stream)
        {
            MakeReadable(stream.Image);
            _streams.Add(stream.Snapshot.Id, stream);
            ReadChunk(stream);
        }

        node.SnapshotsInstalled += output.ReplacedStore is null ? 0 : 1;
        foreach (var read in output.Reads)
        {
            read.Execute(_stores.RecordsOf(read.Cache));
            later(ChunkMicroseconds, (replica, _) => replica.RecordsFetched(read));
        }

        if (output.Checkpoint is { } checkpoint)
        {
            Write(checkpoint);
        }
    }

    public void CarryOut(Effect effect)
    {
        switch (effect)
        {
            case Effect.ReadStream read:
                ReadChunk(_streams[read.Id]);
                break;
            case Effect.CloseStream close:
                _streams.Remove(close.Id);
                break;
            case Effect.ImportChunk chunk:
                Import(chunk);
                break;
            case Effect.EndImport:
                _stores.Abandon(_import!.Store.Number);
                break;
        }
    }

    private IRecordView ViewOf(StoreCheckpoint taken) =>
        taken.Records.Over(_stores.RecordsOf(taken.Store.Records, _stores.Disk.TakeView()));

    private void Write(StateCheckpoint checkpoint)
    {
        node.CheckpointsBegun++;
        var fails = node.FailCheckpoints > 0;
        node.FailCheckpoints -= fails ? 1 : 0;
        later(CheckpointMicroseconds, (replica, clock) =>
        {
            if (!fails)
            {
                _stores.Commit(ReplicaCheckpoint.Of(group, checkpoint, _buffer));
                node.Checkpoint = checkpoint.Index;
            }

            replica.Saves.CheckpointTaken(fails ? null : checkpoint, clock);
        });
    }

    private void ReadChunk(ImageStream stream)
    {
        var chunk = stream.Read(_buffer);
        later(ChunkMicroseconds, (replica, _) => replica.Raft.StreamSender.ChunkRead(stream.Snapshot.Id, chunk, Crc32C.Compute(0, chunk)));
    }

    private void Import(Effect.ImportChunk chunk)
    {
        _import = chunk.Offset == 0 ? new ImageImport(_stores, group, chunk.Snapshot, "The stream") : _import!;
        _import.Add(chunk.Data);
        var part = _import.TakePart();
        _stores.Commit(part);
        part.Changes.Committed();
        var loaded = _import.IsComplete ? _import.Finish() : null;
        loaded?.Store.MaxBytes = long.MaxValue;
        later(ChunkMicroseconds, (replica, _) =>
        {
            replica.Raft.StreamReceiver.Stored(chunk.Stream, chunk.Offset + chunk.Data.Length);
            if (loaded is not null)
            {
                replica.Saves.Receive(new ReceivedState(chunk.Stream, loaded.Meta, loaded.Machine, loaded.Configuration));
            }
        });
    }
}
