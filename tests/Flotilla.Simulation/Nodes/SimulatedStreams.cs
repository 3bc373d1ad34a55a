using System.Buffers;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Image;
using Flotilla.Storage.Records;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Simulation.Nodes;

/// <summary>Reads and imports the streams of one process in virtual time. Each step may be slow or fail.</summary>
internal sealed class SimulatedStreams(World world, SimulatedNode node, RecordStores stores, Chance chance)
{
    private const double FailureChance = 0.003;

    private readonly int _boot = node.Boot;
    private readonly ArrayBufferWriter<byte> _buffer = new();
    private readonly Dictionary<(HostedReplica Hosted, ulong Id), ImageStream> _sources = [];
    private readonly Dictionary<HostedReplica, ImageImport> _imports = [];
    private long _busyUntilUs;

    /// <summary>Opens a stream, and reads its first chunk.</summary>
    public void Open(HostedReplica hosted, ImageStream stream)
    {
        world.Count("stream");
        _sources.Add((hosted, stream.Snapshot.Id), stream);
        Read(hosted, stream);
    }

    /// <summary>Carries out an effect of a stream.</summary>
    public void CarryOut(HostedReplica hosted, Effect effect)
    {
        switch (effect)
        {
            case Effect.ReadStream read:
                Read(hosted, _sources[(hosted, read.Id)]);
                break;
            case Effect.CloseStream close:
                _sources.Remove((hosted, close.Id));
                break;
            case Effect.ImportChunk chunk:
                InOrder(hosted, () => Import(hosted, chunk));
                break;
            case Effect.EndImport:
                InOrder(hosted, () => EndImport(hosted));
                break;
        }
    }

    /// <summary>Fails if a replica keeps the disk view of a stream after it has lost leadership.</summary>
    public void CheckViews(HostedReplica hosted)
    {
        if (_sources.Count > 0 && hosted.Replica.Raft.Role != Role.Leader && _sources.Keys.Any(open => open.Hosted == hosted))
        {
            throw new SimulationException($"{hosted.Name} does not lead, but keeps the view of a stream");
        }
    }

    private void Read(HostedReplica hosted, ImageStream stream) => InOrder(hosted, () =>
    {
        var id = stream.Snapshot.Id;
        try
        {
            MayFail();
            var chunk = stream.Read(_buffer);
            node.Post(hosted, (replica, _) => replica.Raft.StreamSender.ChunkRead(id, chunk, Crc32C.Compute(0, chunk)));
        }
        catch (IOException)
        {
            world.Count("unreadable stream");
            node.Post(hosted, (replica, clock) => replica.Raft.StreamSender.ReadFailed(id, clock.Now));
        }
    });

    private void Import(HostedReplica hosted, Effect.ImportChunk chunk)
    {
        if (chunk.Offset == 0)
        {
            _imports.Add(hosted, new ImageImport(stores, hosted.Genesis.Group, chunk.Snapshot, $"The stream to {hosted.Name}"));
        }

        if (!_imports.TryGetValue(hosted, out var import))
        {
            return; // An earlier chunk has failed.
        }

        import.Add(chunk.Data); // A malformed chunk must not get this far, so it ends the run.
        if (!TryCommit(import))
        {
            world.Count("failed import");
            EndImport(hosted);
            node.Post(hosted, (replica, _) => replica.Raft.StreamReceiver.Failed(chunk.Stream));
            return;
        }

        node.Post(hosted, (replica, _) => replica.Raft.StreamReceiver.Stored(chunk.Stream, chunk.Offset + chunk.Data.Length));
        if (import.IsComplete)
        {
            var loaded = import.Finish();
            var state = new ReceivedState(chunk.Stream, loaded.Meta, loaded.Machine, loaded.Configuration);
            hosted.ReceivedLevel = loaded.Configuration.Level;
            world.Say(hosted, $"has received stream {loaded.Meta}");
            InOrder(hosted, () => node.Post(hosted, (replica, _) => replica.Saves.Receive(state)));
        }

        world.Streamed?.Invoke(hosted, import.IsComplete);
    }

    private bool TryCommit(ImageImport import)
    {
        try
        {
            MayFail();
            if (import.IsComplete || import.Store.UnwrittenBytes >= SimulatedRecords.ImportBytes)
            {
                var part = import.TakePart();
                stores.Commit(part);
                part.Changes.Committed();
            }

            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private void EndImport(HostedReplica hosted)
    {
        if (_imports.Remove(hosted, out var import))
        {
            stores.Abandon(import.Store.Number);
        }
    }

    private void MayFail()
    {
        if (chance.Hit(FailureChance))
        {
            throw new IOException("The simulated disk has failed.");
        }
    }

    private void InOrder(HostedReplica hosted, Action action)
    {
        _busyUntilUs = Math.Max(_busyUntilUs, world.Scheduler.NowUs) + 1 + chance.Exponential(chance.Hit(0.05) ? 100_000 : 2_000);
        world.Scheduler.At(_busyUntilUs, () =>
        {
            if (node.Up && node.Boot == _boot && !hosted.IsGone)
            {
                action();
            }
        });
    }
}
