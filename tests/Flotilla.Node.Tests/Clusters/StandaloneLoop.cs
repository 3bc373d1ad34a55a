using Flotilla.Machines.Sockets;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Node.Replicas.Records;
using Flotilla.Node.Replicas.Streams;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Storage;
using Flotilla.Storage.Records;
using Flotilla.Testing;
using Flotilla.Testing.Records;
using Flotilla.Topology;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>A shard loop with a log, without a node. Inputs that are posted before <see cref="Start"/> form one batch.</summary>
internal sealed class StandaloneLoop : IDisposable
{
    private readonly Wal _wal;
    private readonly WalWriter _writer;
    private readonly OutgoingStreams _outgoing;
    private readonly IncomingStreams _incoming;
    private readonly LocalRecords _records;
    private readonly EventLoops _loops = new(1);
    private readonly NoNode _node = new();
    private readonly NodeId[] _voters;

    /// <param name="voters">The first one is the loop's replica.</param>
    public StandaloneLoop(params NodeId[] voters)
    {
        _wal = Wal.Open(new SimulatedDisk(), new WalOptions { SegmentBytes = 1 << 20 });
        _writer = new WalWriter(
            _wal, _node.Fail, static () => true, new LogUpkeep(1 << 20, 0, static () => long.MaxValue));
        var disk = new DiskMonitor(voters[0], static () => long.MaxValue, 0, NullLogger.Instance);
        _records = new(new RecordStores(new SimulatedRecordDisk(new SimulatedDisk())), disk, new(NullLogger.Instance), _node.Fail);
        var throttle = new BulkThrottle();
        _outgoing = new OutgoingStreams(_records, throttle, NullLogger.Instance);
        _incoming = new IncomingStreams(_records, throttle, NullLogger.Instance);
        var loopLag = new LoopLagMonitor(voters[0], NullLogger.Instance);
        Loop = new ShardLoop(
            _loops.Next(), LoopLimits.Default,
            new LoopServices(_writer, _outgoing, _incoming, _records, new HeardPulses(), loopLag, throttle, _node),
            new QuietShards(voters[0], new RaftOptions(), 0, new HeardPulses(), static (_, _) => { }));
        _voters = voters;
        Hosted = Make(new GroupId(1));
        Loop.Add(Hosted);
    }

    public ShardLoop Loop { get; }

    public HostedReplica Hosted { get; }

    public bool IsDiskLow
    {
        get => _node.IsDiskLow;
        set => _node.IsDiskLow = value;
    }

    /// <summary>What stopped the loop.</summary>
    public TaskCompletionSource<Exception> Failed => _node.Failed;

    /// <summary>Makes a replica of another group, which the loop does not have yet.</summary>
    public HostedReplica Make(GroupId group)
    {
        var shard = new ShardGenesis(
            new ShardId(1), group, _voters, [.. Enumerable.Range(0, Slot.Count).Select(s => new Slot((ushort)s))])
        {
            Ring = Ring.Newest,
            Level = FormatLevel.Newest,
        };
        return new HostedReplica(
            Loop, shard, _voters[0],
            new Replica(
                shard, _voters[0], new Incarnation(1), new ReplicaOptions(), RaftRecovery.Empty, 1, NodeClock.Read(),
                _records.Stores.Create().Records));
    }

    public void Start()
    {
        _writer.Start(static _ => { }, WalRelief.None);
        Loop.Start();
    }

    public async Task<CommandResult> Put(string key)
    {
        var call = Call(Command.Put(GatewayText.Bytes(key), GatewayText.Bytes("v")));
        Assert.Equal(Posted.Taken, Loop.TrySubmit(Hosted, call));
        return (await call.Outcome).Result;
    }

    public async Task<CommandResult> Get(string key)
    {
        var call = Call(Command.Get(GatewayText.Bytes(key)));
        Assert.Equal(Posted.Taken, Loop.TrySubmit(Hosted, call));
        return (await call.Outcome).Result;
    }

    public async Task<ScanPage> Scan()
    {
        var call = Call(default, new ScanRequest(default, default, 10, 1000));
        Assert.Equal(Posted.Taken, Loop.TrySubmit(Hosted, call));
        return (await call.Outcome).Page!;
    }

    public static LocalAttempt Call(Command command, ScanRequest? page = null) =>
        new(new Calls.ReplicaRequest(command, default, Stale: false, Forward: true, NodeClock.Now.PlusMs(60_000)) { Page = page });

    public void Dispose() => _ = StopAsync();

    private async Task StopAsync()
    {
        await Loop.StopAsync();
        await _outgoing.DisposeAsync();
        await _incoming.DisposeAsync();
        await _records.DisposeAsync();
        await _writer.StopAsync();
        _loops.Dispose();
        _wal.Dispose();
    }
}
