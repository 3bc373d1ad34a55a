using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Shards;
using Flotilla.Testing.Records;

namespace Flotilla.Simulation.Nodes;

/// <summary>
/// The disk behind a replica's tiny cache, until a start or a snapshot replaces both. Reads fail, or end late and in any order. A
/// checkpoint may fail, or overtake a read that has seen the older records.
/// </summary>
public sealed class SimulatedRecords(World world, HostedReplica hosted, Chance chance)
{
    private readonly CachedRecords _records = new(chance.Hit(0.3) ? 0 : chance.Between(0, world.Options.CacheBytes));
    private readonly int _boot = hosted.Node.Boot;
    private bool _isWriting;

    /// <summary>The cache.</summary>
    public RecordCache Cache => _records.Cache;

    /// <summary>New and empty records; null in runs without caches.</summary>
    public static SimulatedRecords? For(World world, HostedReplica hosted, Chance chance) =>
        world.Options.CacheBytes == 0 ? null : new(world, hosted, chance.Fork());

    /// <summary>All present records.</summary>
    public IRecordView All() => _records.All();

    /// <summary>Carries out what a flush wants from the disk.</summary>
    public void CarryOut(ReplicaOutput output)
    {
        if (output.Image?.Records is RecordCheckpoint ofImage)
        {
            _ = _records.All(ofImage); // Makes them readable.
        }

        foreach (var read in output.Reads)
        {
            world.Count(hosted.Replica.IsPaused ? "read for apply" : hosted.Replica.ServesByRegisters ? "read for registers" : "read");
            Later(() => Read(read));
        }

        if (!_isWriting && chance.Hit(0.3) && Cache.TakeCheckpoint() is { Changes.Count: > 0 } checkpoint)
        {
            _isWriting = true;
            Later(() => Write(checkpoint));
        }
    }

    private void Read(RecordRead read)
    {
        _records.Disk.FailsReads = chance.Hit(0.05);
        try
        {
            read.Execute(_records.Stored);
            Later(() => hosted.Node.Post(hosted, (replica, _) => replica.RecordsFetched(read)));
        }
        catch (IOException)
        {
            world.Count("failed read");
            Later(() => Read(read));
        }
    }

    private void Write(RecordCheckpoint checkpoint)
    {
        (_isWriting, _records.Disk.IsFull) = (false, chance.Hit(0.1));
        try
        {
            _records.Write(checkpoint);
            Later(() => Cache.Committed(checkpoint));
        }
        catch (IOException)
        {
            world.Count("failed checkpoint of records");
        }
    }

    private void Later(Action action) => world.Scheduler.After(chance.Exponential(chance.Hit(0.02) ? 10_000 : 50), () =>
    {
        if (hosted.Node.Up && hosted.Node.Boot == _boot && !hosted.IsGone)
        {
            action();
        }
    });
}
