using System.Buffers;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Image;
using Flotilla.Storage.Records;
using Flotilla.Testing.Records;

namespace Flotilla.Simulation.Nodes;

/// <summary>
/// The records of one process on its disk, behind caches that may be tiny. Reads fail, or end late and in any order. A checkpoint may
/// fail, lose power at any step, or overtake a read that has seen the older records.
/// </summary>
public sealed class SimulatedRecords(World world, SimulatedNode node, Chance chance)
{
    /// <summary>An import takes several commits.</summary>
    public const int ImportBytes = 1000;

    private const long TinyCacheBytes = 1500;

    private readonly int _boot = node.Boot + 1;
    private readonly ArrayBufferWriter<byte> _buffer = new();
    private readonly List<(HostedReplica Hosted, StateCheckpoint Checkpoint)> _writing = [];

    /// <summary>The stores.</summary>
    public RecordStores Stores { get; } =
        new(new SimulatedRecordDisk(node.Disk.Folder("records")), node.Incarnation) { Slabs = new CheckedSlabs() };

    /// <summary>The size of each cache.</summary>
    public long CacheBytes { get; } = world.Options.TinyCaches ? DrawTinySize(chance) : long.MaxValue;

    internal SimulatedStreams Streams => field ??= new SimulatedStreams(world, node, Stores, chance);

    /// <summary>All records of a checkpoint that was just taken.</summary>
    public IRecordView All(StoreCheckpoint taken) => taken.Records.Over(Stores.RecordsOf(taken.Store.Records, Stores.Disk.TakeView()));

    /// <summary>Carries out what a flush wants from the disk.</summary>
    public void CarryOut(HostedReplica hosted, ReplicaOutput output)
    {
        hosted.Replica.Cache!.MaxBytes = CacheBytes;
        Streams.CheckViews(hosted);
        if (output.Stream is { } stream)
        {
            _ = All(stream.Image.Changes!); // Makes them readable.
            Streams.Open(hosted, stream);
        }

        if (output.ReplacedStore is { } replaced)
        {
            world.Count("installed stream");
            hosted.Installed++;
            Stores.Abandon(replaced.Number);
        }

        foreach (var read in output.Reads)
        {
            world.Count(
                hosted.Replica.IsPaused ? "read for apply" : hosted.Replica.Registers.ServesByRegisters ? "read for registers" : "read");
            Later(hosted, () => Read(hosted, read));
        }

        if (output.Checkpoint is { } checkpoint)
        {
            _writing.Add((hosted, checkpoint));
            Later(hosted, () => Write(hosted, checkpoint), mayBeSlow: true);
        }
        else if (hosted.Replica is { Saves.WritesCheckpoint: false, Saves.Lag: CheckpointLag.None, Cache.UnwrittenBytes: > 0 }
            && chance.Hit(0.05))
        {
            Lag(hosted, (CheckpointLag)chance.Below(Enum.GetValues<CheckpointLag>().Length));
        }
    }

    /// <summary>Deletes the records of a removed replica.</summary>
    public void Remove(HostedReplica hosted)
    {
        _writing.RemoveAll(writing => writing.Hosted == hosted);
        Stores.Remove(hosted.Genesis.Group);
    }

    /// <summary>The process is about to end, perhaps while it writes a checkpoint.</summary>
    public void Interrupt()
    {
        foreach (var hosted in node.Replicas.Where(_ => chance.Hit(0.5)))
        {
            if ((_writing.Find(one => one.Hosted == hosted).Checkpoint ?? hosted.Replica.Saves.TakeLastCheckpoint()) is { } checkpoint)
            {
                world.Count("torn checkpoint of records");
                node.Disk.PowerOffAfter(chance.Below(7));
                _ = TryCommit(hosted.Genesis.Group, checkpoint);
                return;
            }
        }
    }

    private static long DrawTinySize(Chance chance) => chance.Hit(0.3) ? 0 : chance.Between(0, TinyCacheBytes);

    /// <summary>A throttle ends with time. Every other lag asks for a checkpoint, and ends with it.</summary>
    private void Lag(HostedReplica hosted, CheckpointLag lag)
    {
        node.Post(hosted, (replica, _) => replica.Saves.Lag = lag);
        if (lag == CheckpointLag.Throttled)
        {
            Later(hosted, () => node.Post(hosted, (replica, _) => replica.Saves.Lag = CheckpointLag.None));
        }
    }

    private void Read(HostedReplica hosted, RecordRead read)
    {
        var disk = (SimulatedRecordDisk)Stores.Disk;
        disk.OnRead = chance.Hit(0.05) ? static () => throw new IOException("The simulated read has failed.") : null;
        try
        {
            read.Execute(Stores.RecordsOf(read.Cache));
            Later(hosted, () => node.Post(hosted, (replica, _) => replica.RecordsFetched(read)));
        }
        catch (IOException)
        {
            world.Count("failed read");
            if (!Stores.IsDropped(read.Cache.Store!.Number))
            {
                Later(hosted, () => Read(hosted, read));
            }
        }

        disk.OnRead = null;
    }

    private void Write(HostedReplica hosted, StateCheckpoint checkpoint)
    {
        _writing.Remove((hosted, checkpoint));
        var isWritten = !chance.Hit(0.05) && TryCommit(hosted.Genesis.Group, checkpoint);
        world.Count(isWritten ? "checkpoint of records" : "failed checkpoint of records");
        Later(hosted, () => node.Post(hosted, (replica, clock) =>
        {
            replica.Saves.CheckpointTaken(isWritten ? checkpoint : null, clock);
            replica.Saves.Lag = CheckpointLag.None;
        }), mayBeSlow: checkpoint.Changes.Store != hosted.Replica.Cache);
    }

    private bool TryCommit(GroupId group, StateCheckpoint checkpoint)
    {
        try
        {
            Stores.Commit(ReplicaCheckpoint.Of(group, checkpoint, _buffer));
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private double MeanDelayUs(bool mayBeSlow)
    {
        if (mayBeSlow && world.Options.Streams && chance.Hit(0.3))
        {
            return 100_000;
        }

        return chance.Hit(0.02) ? 10_000 : 50;
    }

    private void Later(HostedReplica hosted, Action action, bool mayBeSlow = false) =>
        world.Scheduler.After(chance.Exponential(MeanDelayUs(mayBeSlow)), () =>
        {
            if (node.Up && node.Boot == _boot && !hosted.IsGone)
            {
                action();
            }
        });
}
