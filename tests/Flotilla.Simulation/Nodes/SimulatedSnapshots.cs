using System.Buffers;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;
using Flotilla.Storage.Records;
using Flotilla.Storage.Snapshots;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Simulation.Nodes;

/// <summary>Handles a node's snapshots in virtual time on a simulated disk: writes images, and reads, stores and loads chunks.</summary>
internal sealed class SimulatedSnapshots(World world, SimulatedNode node, SnapshotStore store, Chance chance)
{
    // A new buffer for each of the many small snapshots would take a tenth of a run's time.
    private static readonly ThreadLocal<ArrayBufferWriter<byte>> Block = new(static () => new(ImageWriter.MaxBlockBytes));

    private readonly int _boot = node.Boot;
    private readonly SnapshotTransfers _underWay = new(store);
    private readonly List<(HostedReplica Hosted, StateImage Image)> _writing = [];

    /// <summary>Reads a snapshot's file.</summary>
    public static (StateMachine? State, Configuration? Configuration) Load(SnapshotStore store, SnapshotInfo info, SimulatedRecords? into)
    {
        if (into is not null)
        {
            using var import = new SnapshotImport(into.Stores, store, info, SimulatedRecords.ImportBytes);
            var loaded = import.Finish();
            return (loaded.Machine, loaded.Configuration);
        }

        using var reader = store.OpenRead(info);
        var image = new ImageReader();
        while (reader.TryRead(out var block))
        {
            image.Read(block.ToArray());
        }

        return (image.Machine, ConfigurationCodec.Decode(image.Configuration.Span));
    }

    /// <summary>Writes an image to a file, which takes some time.</summary>
    public void Write(HostedReplica hosted, StateImage image)
    {
        _writing.Add((hosted, image));
        After(hosted, chance.Between(1_000, 300_000), () =>
        {
            SnapshotMeta? taken = null;
            _writing.RemoveAll(w => w.Hosted == hosted);
            try
            {
                taken = WriteFile(hosted, image).Meta;
                world.Count("snapshot");
                world.Say(hosted, $"has snapshot {taken}");
            }
            catch (IOException e)
            {
                world.Count("failed snapshot");
                world.Say(hosted, $"could not write a snapshot: {e.Message}");
            }

            node.Post(hosted, (replica, clock) => replica.Saves.SnapshotTaken(taken, clock));
        });
    }

    /// <summary>Reads a chunk to send it.</summary>
    public void Read(HostedReplica hosted, Effect.ReadSnapshot read) => After(hosted, node.Timing.ReadUs(), () =>
    {
        byte[] data = [];
        try
        {
            data = new byte[(int)Math.Min(read.MaxBytes, read.Snapshot.Bytes - read.Offset)];
            _underWay.SourceFor(read.To, hosted.Genesis.Group, read.Snapshot).Read(read.Offset, data);
        }
        catch (IOException e)
        {
            world.Say(hosted, $"could not read a snapshot: {e.Message}");
            data = [];
        }

        var crc = Crc32C.Compute(0, data);
        node.Post(hosted, (replica, clock) => replica.Raft.Files.ChunkRead(read.To, read.Snapshot.Id, read.Offset, data, crc, clock.Now));
    });

    /// <summary>Stores a received chunk. After the last one, verifies and loads the whole snapshot.</summary>
    public void Store(HostedReplica hosted, Effect.StoreSnapshot chunk) => After(hosted, node.Timing.ReadUs(), () =>
    {
        var id = chunk.Snapshot.Id;
        try
        {
            var receiver = _underWay.ReceiverOf(hosted.Genesis.Group, chunk.Snapshot);
            _ = receiver.Write(chunk.Offset, chunk.Data.Span, chunk.Crc);
            var next = receiver.NextOffset;
            node.Post(hosted, (replica, _) => replica.Raft.Files.ChunkStored(id, next));
            if (receiver.IsWhole)
            {
                After(hosted, chance.Between(1_000, 500_000), () => Install(hosted, receiver));
            }
        }
        catch (IOException e)
        {
            Refuse(hosted, id, e);
        }
    });

    /// <summary>Deletes a snapshot, also if it was only received in part.</summary>
    public void Drop(HostedReplica hosted, SnapshotMeta snapshot) => _underWay.Drop(hosted.Genesis.Group, snapshot);

    /// <summary>Deletes all snapshots of a removed replica.</summary>
    public void Remove(HostedReplica hosted)
    {
        _writing.RemoveAll(w => w.Hosted == hosted);
        _underWay.Remove(hosted.Genesis.Group);
    }

    /// <summary>The process is about to end, perhaps while it writes an image.</summary>
    public void Interrupt(SimulatedDisk disk)
    {
        node.Records?.Interrupt();
        if (_writing.Count > 0 && chance.Hit(0.5))
        {
            world.Count("torn snapshot");
            disk.PowerOffAfter(chance.Below(5));
            try
            {
                WriteFile(_writing[0].Hosted, _writing[0].Image);
            }
            catch (IOException)
            {
                // Expected: the power is off.
            }
        }
    }

    private SnapshotInfo WriteFile(HostedReplica hosted, StateImage image)
    {
        using var writer = store.Create(hosted.Genesis.Group, image.LastApplied, image.LastTerm);
        var blocks = new ImageWriter(image);
        var buffer = Block.Value!;
        buffer.ResetWrittenCount();
        while (blocks.TryWrite(buffer))
        {
            writer.Append(buffer.WrittenSpan);
            buffer.ResetWrittenCount();
        }

        return writer.Complete();
    }

    private void Install(HostedReplica hosted, SnapshotReceiver receiver)
    {
        if (!_underWay.IsReceiving(hosted.Genesis.Group, receiver))
        {
            return; // The snapshot was deleted meanwhile.
        }

        try
        {
            var info = receiver.Complete();
            _underWay.Forget(hosted.Genesis.Group);
            var (state, configuration) = Load(store, info, node.Records);
            hosted.ReceivedLevel = configuration!.Level;
            world.Say(hosted, $"has received snapshot {info.Meta}");
            After(hosted, chance.Between(100, 300_000), () => node.Post(hosted, (replica, clock) =>
            {
                world.Count(info.Index > replica.LastApplied ? "installed snapshot" : "overtaken snapshot");
                hosted.Installed += info.Index > replica.LastApplied ? 1 : 0;
                replica.Saves.InstallFile(info.Meta, state!, configuration!, clock);
            }));
        }
        catch (IOException e)
        {
            Refuse(hosted, receiver.Info.Id, e);
        }
    }

    private void Refuse(HostedReplica hosted, ulong id, IOException e)
    {
        world.Say(hosted, $"could not store a snapshot: {e.Message}");
        _underWay.Forget(hosted.Genesis.Group)?.Dispose();
        After(hosted, 500_000, () => node.Post(hosted, (replica, _) => replica.Raft.Files.ChunkStored(id, 0)));
    }

    private void After(HostedReplica hosted, long us, Action action) => world.Scheduler.After(us, () =>
    {
        if (node.Up && node.Boot == _boot && !hosted.IsGone)
        {
            action();
        }
    });
}
