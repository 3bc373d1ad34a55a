using Flotilla.Linearizability;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;

namespace Flotilla.Simulation.Workload;

/// <summary>All clients of a run, with their common keys, history and leader hints.</summary>
public sealed class Workload
{
    private const int GatewayCount = 2;
    private const int Rushers = 4;
    private readonly World _world;
    private readonly SortedDictionary<ShardId, NodeId> _leaders = [];
    private readonly GatewayProcess[] _gateways;
    private readonly SimulatedScanner[] _scanners;
    private readonly SimulatedClient[] _rushers;
    private readonly Chance _storing;
    private ulong _requests;
    private readonly Dictionary<string, Data.Version> _filledAs = new(StringComparer.Ordinal);
    private int _writes;

    /// <summary>Creates the clients, which do nothing yet.</summary>
    public Workload(World world)
    {
        _world = world;
        Keys = new Keys(world);
        world.KeysOfWorkload =
        [
            .. Keys.Registers,
            .. Keys.Counters,
            .. Keys.Expiring,
            .. Keys.Filling,
            .. Keys.Final.Select(static f => f.Key),
        ];
        History = new HistoryRecorder(world.Scheduler, world.Options.Registers);
        Clients = [.. Enumerable.Range(1, world.Options.Clients).Select(i => new SimulatedClient(world, this, i, world.Chance.Fork()))];
        _gateways = [.. Enumerable.Range(0, GatewayCount).Select(i => new GatewayProcess(world, this, i, world.Chance.Fork()))];
        _rushers =
        [
            .. Enumerable.Range(world.Options.Clients + 1, world.Options.Moves ? Rushers : 0)
                .Select(i => new SimulatedClient(world, this, i, world.Chance.Fork())),
        ];
        _scanners = [.. Enumerable.Range(0, GatewayCount).Select(i => new SimulatedScanner(world, this, i, world.Chance.Fork()))];
        _storing = world.Options.Registers ? world.Chance.Fork() : new Chance(0);
        world.Storing = world.Options.Registers ? ReadWhileStored : null;
    }

    /// <summary>The clients.</summary>
    public IReadOnlyList<SimulatedClient> Clients { get; }

    /// <summary>The clients' gateways.</summary>
    public IReadOnlyList<GatewayProcess> Gateways => _gateways;

    /// <summary>The keys.</summary>
    public Keys Keys { get; }

    /// <summary>The clients' requests and results.</summary>
    public HistoryRecorder History { get; }

    /// <summary>Clients begin no new requests.</summary>
    public bool Stopping { get; set; }

    /// <summary>Clients begin no new requests for a while.</summary>
    public bool Resting { get; set; }

    /// <summary>Starts all clients.</summary>
    public void Begin()
    {
        foreach (var client in Clients)
        {
            client.Next();
        }

        foreach (var scanner in _scanners)
        {
            scanner.Next();
        }

        if (_world.Options.Transfers)
        {
            new Transfers(_world, this, _world.Chance.Fork()).Begin();
        }

        if (_world.Options.Outages)
        {
            new Repeaters(_world, this, _world.Chance.Fork()).Begin();
        }

        foreach (var key in Keys.Filling)
        {
            _world.Scheduler.After(_world.Chance.Between(1_000_000, 5_000_000), () => Fill(key));
        }
    }

    /// <summary>
    /// Some slots are about to be frozen. Begins writes to them now, so that some are executed at the last moment. Gateways must
    /// then find their results at the slots' new shard.
    /// </summary>
    public void Rush(SlotSet slots)
    {
        var counters = Keys.Counters.Where(k => slots.Contains(Slot.Of(Keys.Bytes(k)))).ToList();
        var registers = Keys.Registers.Where(k => slots.Contains(Slot.Of(Keys.Bytes(k)))).ToList();
        foreach (var rusher in _rushers)
        {
            _world.Scheduler.After(_world.Chance.Exponential(2_000), () => rusher.Rush(counters, registers));
        }
    }

    // Reads the key one time after the other, at alternating replicas, while a write is on its way to its majority. Sometimes the
    // coordinator is partitioned before it has sent the write to all, so that only one replica may have it. Without this, 96 seeds did not
    // find a read that does not write back (bug 50). With it, two do.
    private void ReadWhileStored(HostedReplica coordinator, ReadOnlyMemory<byte> stored)
    {
        var key = Keys.Text(stored);
        if (Stopping || _world.IsHealing || !Keys.Registers.Contains(key) || !_storing.Hit(0.15))
        {
            return;
        }

        if (_storing.Hit(0.1))
        {
            _world.Count("coordinator partitioned");
            var node = coordinator.Node;
            _world.Scheduler.After(_storing.Between(1, 400), () => _world.Network.PartitionFor(
                _storing.Between(5_000, 200_000),
                node.Number,
                [
                    .. _world.Nodes
                        .Where(n => n != node && !_world.Network.IsPartitioned(node.Number, n.Number))
                        .Select(static n => n.Number),
                ]));
        }

        ReadAround(key, (int)_storing.Between(2, 6), () => _storing.Exponential(400), _ =>
        {
            _world.Count("read while it is stored");
            return _storing.Pick(_world.Nodes);
        });
    }

    /// <summary>
    /// Reads a key several times, each time after the last read was answered. So each read must return the same value as the one
    /// before, or a newer one.
    /// </summary>
    /// <param name="key">One of <see cref="Keys.Registers"/>.</param>
    /// <param name="reads">The number of reads.</param>
    /// <param name="pauseUs">Returns the pause before a read.</param>
    /// <param name="where">Returns the first node to ask, given how many reads are left.</param>
    public void ReadAround(
        string key, int reads, Func<long> pauseUs, Func<int, SimulatedNode> where) => _world.Scheduler.After(pauseUs(), () =>
    {
        if (Stopping)
        {
            return;
        }

        Clients[0].Try(
            new ClientRequest(99, OperationKind.Get, key, null, 0, null, default, true, 0, _world.Scheduler.NowUs),
            _ =>
            {
                if (reads > 1)
                {
                    ReadAround(key, reads - 1, pauseUs, where);
                }
            },
            where(reads));
    });

    /// <summary>Writes a new value, first through the given node, and does not wait for the result.</summary>
    public void Write(string key, SimulatedNode first) =>
        Clients[0].Try(
            new ClientRequest(98, OperationKind.Put, key, $"98-{++_writes}", 0, null, default, true, 0, _world.Scheduler.NowUs),
            static _ => { },
            first);

    /// <summary>Values of <see cref="Keys.Filling"/> that were certainly written.</summary>
    public SortedDictionary<string, string> Filled { get; } = new(StringComparer.Ordinal);

    /// <summary>The records of <see cref="Filled"/> that can't have been lost in a switch out of async.</summary>
    public IEnumerable<KeyValuePair<string, string>> Kept => Filled.Where(f => _world.Merged?.MayHaveGivenUp(_filledAs[f.Key]) != true);

    private void Fill(string key)
    {
        var value = $"fill-{key}-".PadRight((int)_world.Chance.Between(10, 120), '.');
        GatewayOf(0).Carry(
            new ClientRequest(0, OperationKind.Put, key, value, 0, null, default, false, 0, _world.Scheduler.NowUs),
            result =>
            {
                if (result?.Code == ResultCode.Ok)
                {
                    Filled[key] = value;
                    _filledAs[key] = result.Value.Version;
                }
            });
    }

    /// <summary>The gateway of a client.</summary>
    public GatewayProcess GatewayOf(int client) => _gateways[client % GatewayCount];

    /// <summary>A number for a request.</summary>
    public ulong NextRequest() => ++_requests;

    /// <summary>The probable leader, or null.</summary>
    public SimulatedNode? LeaderHint(ShardId shard) =>
        _leaders.TryGetValue(shard, out var leader) ? _world.Nodes.First(n => n.Id == leader) : null;

    /// <summary>Stores the leader hint of an answer.</summary>
    public void Learn(ShardId shard, NodeId leader, ResultCode code)
    {
        if (leader.IsNone || code == ResultCode.NoQuorum)
        {
            _leaders.Remove(shard);
        }
        else
        {
            _leaders[shard] = leader;
        }
    }

    /// <summary>Deletes the hint, because the node did not answer.</summary>
    public void Forget(ShardId shard, SimulatedNode node)
    {
        if (_leaders.TryGetValue(shard, out var leader) && leader == node.Id)
        {
            _leaders.Remove(shard);
        }
    }
}
