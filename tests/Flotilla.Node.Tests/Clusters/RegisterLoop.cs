using Flotilla.Machines.Sockets;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.Memory;
using Flotilla.Storage;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Snapshots;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>
/// A shard loop with the only voter of a shard. Its log and files are on a disk that may lose power. To restart,
/// make another one with the same disk.
/// </summary>
internal sealed class RegisterLoop : IDisposable
{
    private static readonly NodeId Self = new("a");
    private readonly SnapshotWorker _snapshots;
    private readonly WalWriter _writer;
    private readonly EventLoops _loops = new(1);
    private readonly NoNode _node = new();
    private int _checkpointsBegun;

    /// <param name="disk">The disk.</param>
    /// <param name="boot">The boot number, higher than at the last start.</param>
    /// <param name="mayWrite">Whether the disk has room for a checkpoint.</param>
    /// <param name="bytesPerGroup">How many bytes each group adds to the log's target size.</param>
    public RegisterLoop(SimulatedDisk disk, ulong boot, Func<bool>? mayWrite = null, long bytesPerGroup = 0)
    {
        var files = disk.Folder("snapshots");
        Wal = Wal.Open(disk.Folder("wal"), new WalOptions { SegmentBytes = 32 << 10 });
        Checkpoints = CheckpointStore.Open(files);
        _writer = new WalWriter(
            Wal, _node.Fail, static () => true,
            new LogUpkeep(32 << 10, bytesPerGroup, static () => 0, static () => long.MaxValue));
        _snapshots = new SnapshotWorker(
            SnapshotStore.Open(files), Checkpoints,
            _writer.EndCheckpoint, _ => mayWrite?.Invoke() ?? true,
            _node.Fail, NullLogger.Instance);
        Loop = new ShardLoop(
            _loops.Next(), LoopLimits.Default,
            new LoopServices(_writer, _snapshots, new HeardPulses(), new LatenessWatch(Self), _node),
            new QuietShards(Self, new RaftOptions(), 0, new HeardPulses(), static (_, _) => { }));
        var shard = new ShardGenesis(new ShardId(1), Group, [Self], [.. Enumerable.Range(0, Slot.Count).Select(s => new Slot((ushort)s))]);
        var registers = RegisterDisk.Recover(Checkpoints, Wal, Group);
        Hosted = new HostedReplica(
            Loop, shard, Self,
            new Replica(
                shard, Self, new Incarnation(1), new ReplicaOptions(), Wal.Recovered(Group), boot, NodeClock.Read(), boot: boot,
                registers: registers));
        Loop.Add(Hosted);
        _writer.Start(
            static _ => { },
            new WalRelief(
                static (_, _, _) => { },
                _ => Loop.Inbox.Post(LoopInput.ForAct(Hosted, (_, _) => Hosted.WantCheckpoint())),
                () => _snapshots.IsWriting, WriteCheckpoint));
        Loop.Start();
    }

    public static GroupId Group => new(1);

    public Wal Wal { get; }

    public CheckpointStore Checkpoints { get; }

    public ShardLoop Loop { get; }

    public HostedReplica Hosted { get; }

    /// <summary>How many checkpoints the loop has begun to write.</summary>
    public int CheckpointsBegun => Volatile.Read(ref _checkpointsBegun);

    /// <summary>What stopped the loop.</summary>
    public TaskCompletionSource<Exception> Failed => _node.Failed;

    public Task<CommandResult> Put(string key, string value) =>
        Ask(LoneLoop.Call(Command.Put(GatewayText.Bytes(key), GatewayText.Bytes(value))));

    /// <summary>Reads until there is an answer: after a start the replica must first be elected and apply its log.</summary>
    public async Task<string?> Get(string key)
    {
        CommandResult result = default;
        await Eventually.IsTrueAsync(
            async () => (result = await Ask(LoneLoop.Call(Command.Get(GatewayText.Bytes(key))))).Code
                != ResultCode.NotLeader,
            $"{key} is read");
        return result.Code == ResultCode.NotFound ? null
            : result.Code == ResultCode.Ok ? GatewayText.Text(result.Value)
            : throw new InvalidOperationException($"get {key}: {result.Code}");
    }

    /// <summary>Switches the mode, and waits until that is done.</summary>
    public Task SwitchAsync(ShardMode mode) => Eventually.IsTrueAsync(
        async () => (await On((replica, clock) => replica.SwitchMode(mode, force: false, clock))).State == SwitchState.Done,
        $"the shard is open in mode {mode}");

    /// <summary>Runs a function with the replica on its loop.</summary>
    public Task<T> On<T>(Func<Replica, ClockReading, T> what)
    {
        var done = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
        Loop.Inbox.Post(LoopInput.ForAct(Hosted, (replica, clock) => done.TrySetResult(what(replica, clock))));
        return done.Task;
    }

    /// <summary>Stops it in good order.</summary>
    public void Dispose()
    {
        Loop.StopAsync().Wait();
        _snapshots.DisposeAsync().AsTask().Wait();
        _writer.StopAsync().Wait();
        _loops.Dispose();
        Wal.Dispose();
    }

    /// <summary>Stops it at once, without writing anything more.</summary>
    public void Abort()
    {
        _writer.AbortAsync().Wait();
        Loop.StopAsync().Wait();
        _snapshots.DisposeAsync().AsTask().Wait();
        _loops.Dispose();
    }

    private void WriteCheckpoint(HostedReplica hosted, Registers.RegisterCheckpoint checkpoint, ulong through)
    {
        Interlocked.Increment(ref _checkpointsBegun);
        _snapshots.Write(hosted, checkpoint, through);
    }

    private async Task<CommandResult> Ask(LocalAttempt call)
    {
        Assert.Equal(Posted.Taken, Loop.TrySubmit(Hosted, call));
        return (await call.Outcome).Result;
    }
}
