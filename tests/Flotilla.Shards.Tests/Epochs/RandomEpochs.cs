using System.Globalization;
using Flotilla.Linearizability;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>
/// A shard with three voters switches between modes at random, from one seed, while clients use every node. Faults: nodes are isolated,
/// killed and restarted, links fail in one direction, disks hang. Replicas take snapshots and checkpoints, and some requests need the
/// log. A fourth node is added and removed, each time with a new disk.
/// </summary>
internal sealed class RandomEpochs
{
    private static readonly string[] Keys = ["a", "b", "c", "{a}d"];

    private readonly ulong _seed;
    private readonly ShardMode[] _modes;
    private readonly List<Client> _clients = [];
    private readonly HashSet<ulong> _epochs = [];
    private readonly bool _calm;
    private SplitMix64 _random;
    private readonly List<(FleetNode Node, int Generation, RequestId Id, int Reported)> _counts = [];
    private ShardMode _wanted;
    private int _reported; // Incremented when a switch to a log mode is reported done, and when another switch is requested.
    private int _keys;
    private bool _isLog; // Whether the last of these events was the first kind.
    private bool _ends;

    public RandomEpochs(ulong seed, params ShardMode[] modes)
    {
        _seed = seed;
        _modes = modes;
        _random = new SplitMix64(seed);
        _wanted = modes[_random.Below(modes.Length)];
        _calm = _random.Chance(0.3);
        var options = new ReplicaOptions
        {
            Registers = new RegisterOptions
            {
                MaxItems = 2 + (int)_random.Below(4),
                MaxMergeItems = 1 + (int)_random.Below(4),
                MaxOverlayKeys = _random.Chance(0.3) ? 6 : 1000,
                CompareMs = 200,
            },
            MergeTimeoutMs = 300,
            LogWishMs = 200,
            HealAfterMs = 1000,
            SnapshotLogBytes = _random.Chance(0.5) ? 4000 : 1 << 20,
            Raft = _random.Chance(0.5) ? new RaftOptions { LogTailBytes = 0, MaxLagBytes = 0 } : new RaftOptions(),
        };
        Fleet = Fleet.Led(3, options, _wanted, spares: 1);
        Fleet.Flushed = (node, _) =>
        {
            var status = node.Replica!.Registers.Epoch;
            Switches += status.Epoch != RegisterEpoch.None && _epochs.Add(status.Epoch.Value) ? 1 : 0;
        };
        for (var i = 0; i < 5; i++)
        {
            _clients.Add(new Client(this, i));
        }
    }

    public Fleet Fleet { get; }

    public List<Operation> History { get; } = [];

    public int Switches { get; private set; }

    public int Done { get; private set; }

    public int Settled { get; private set; }

    public int Refused { get; private set; }

    public int Changes { get; private set; }

    public override string ToString() =>
        $"seed {_seed}, {Fleet.NowMicroseconds / 1000} ms, {Switches} epochs, {Done} calls done, "
            + $"{History.Count(o => o.Outcome == Outcome.Unknown)} unknown, {Settled} settled, "
            + $"{Refused} refused for the mode, {Changes} times a fourth member";

    /// <summary>Runs this many steps with faults, then none until the shard is in mode raft everywhere and every key was read.</summary>
    public void Run(int steps)
    {
        for (var i = 0; i < steps; i++)
        {
            Trouble();
            Act();
            Fleet.Run(0.2 + (_random.Below(300) / 100.0));
        }

        _ends = true;
        Fleet.PartitionLinks.Clear();
        foreach (var node in Fleet.Nodes)
        {
            Fleet.Rejoin(node);
            Heal(node);
            if (node.Replica is null)
            {
                Fleet.Start(node);
            }
        }

        _wanted = ShardMode.Raft;
        for (var i = 0; i < 600 && !IsSettled(); i++)
        {
            Act();
            Fleet.Run(20);
        }

        Assert.True(
            IsSettled(),
            "It did not end: "
                + $"{string.Join("; ", Fleet.Nodes.Select(n => $"{n.Id} {n.Replica!.Raft.Role} {n.Replica.Registers.Epoch} "
                    + $"applied {n.Replica.LastApplied} waiting {n.Replica.Admission.Count} members {n.Replica.Raft.Configuration}"))}; "
                + $"{_clients.Count(static c => !c.IsIdle)} clients and {_counts.Count} counts wait; {this}");
        var leader = Fleet.Leader;
        foreach (var key in Keys)
        {
            var start = Fleet.NowMicroseconds;
            var result = Fleet.Result(Fleet.Get(leader, key));
            History.Add(new Operation(
                "end", OperationKind.Get, key, null, null, start, Fleet.NowMicroseconds, Outcome.Ok,
                result.Code == ResultCode.Ok ? Text(result.Value) : null, result.Code == ResultCode.Ok));
        }

        Fleet.Until(() => Members().All(n => n.Replica!.LastApplied == leader.Replica!.LastApplied));
        Assert.Single(Members().Select(n => n.Replica!.StateDigest()).Distinct());
        Assert.All(Fleet.Nodes, n => Assert.Equal(0, n.Replica!.Admission.Count));
    }

    private bool IsSettled() =>
        _clients.TrueForAll(static c => c.IsIdle) && _counts.Count == 0
        && Fleet.Nodes.Count(static n => n.Replica is { Raft.AcceptsProposals: true }) == 1
        && Members().All(static n => n.Replica is { } replica && replica.Registers.Epoch is { Mode: ShardMode.Raft, Epoch.Value: 0 });

    // The members that the present leader knows. A removed node need not reach any state.
    private IEnumerable<FleetNode> Members()
    {
        var leader = Fleet.Nodes.Where(static n => n.Replica is { Raft.AcceptsProposals: true })
            .MaxBy(static n => n.Replica!.Raft.Term.Value);
        return Fleet.Nodes.Where(n => leader?.Replica!.Raft.Configuration.Find(n.Id) is not null);
    }

    private void Act()
    {
        foreach (var client in _clients)
        {
            client.Step(begins: !_ends && _random.Chance(0.5));
        }

        if (_random.Chance(_ends ? 1 : 0.3)
            && Fleet.Nodes.Where(static n => n.Replica is { Raft.AcceptsProposals: true })
                .MaxBy(static n => n.Replica!.Raft.Term.Value) is { } leader)
        {
            var isDone = leader.Replica!.Registers.SwitchMode(_wanted, _ends
                && _random.Chance(0.5), Fleet.Clock(leader)).State == SwitchState.Done;
            Reported(isDone && StateMachine.KindOf(_wanted) is null);
            if (isDone && !_ends && _random.Chance(0.05))
            {
                _wanted = _modes[_random.Below(_modes.Length)];
            }

            Fleet.Step(leader);
        }

        Count();
    }

    private void Reported(bool isLog)
    {
        _reported += isLog == _isLog ? 0 : 1;
        _isLog = isLog;
    }

    // Registers refuse increments. Once the switch to the log is reported done, no replica may refuse one because of the mode.
    private void Count()
    {
        foreach (var (node, generation, id, reported) in _counts.ToArray())
        {
            var isOver = Fleet.Answers.TryGetValue(id, out var result);
            // A key from an earlier stretch of the log gives a refusal too. One that came from the serving log
            // would name the present stretch.
            var isRefused = isOver
                && result is { Code: ResultCode.UnsupportedInMode } or { Code: ResultCode.KeyExpired, Version.IsNone: true };
            Refused += isRefused ? 1 : 0;
            Assert.False(
                isRefused && _isLog && reported == _reported,
                $"{node.Id} refused an increment for its mode although the log was told to serve again; {this}");
            if (isOver || node.Replica is null || node.Generation != generation)
            {
                _ = _counts.Remove((node, generation, id, reported));
            }
        }

        if (!_ends && _random.Chance(0.1) && Fleet.Nodes[_random.Below(Fleet.Nodes.Length)] is { Replica: not null } queried)
        {
            var once = _random.Chance(0.5) ? new WriteIdentity.ByKey(B($"flotilla:log:1.0:{++_keys}")) : null;
            _counts.Add(
                (queried, queried.Generation, Fleet.Execute(queried, Command.Increment(B("n"), 1) with { WriteIdentity = once }, 300),
                    _reported));
        }
    }

    private void Trouble()
    {
        var node = Fleet.Nodes[_random.Below(Fleet.Nodes.Length)];
        var other = Fleet.Nodes[_random.Below(Fleet.Nodes.Length)];
        switch (_random.Below(_calm ? 4000 : 700))
        {
            case < 3 when node.Replica is not null:
                Fleet.Kill(node);
                break;
            case < 15 when node.Replica is null:
                Heal(node);
                Fleet.Start(node);
                break;
            case < 18:
                Fleet.Isolate(node);
                break;
            case < 32:
                Fleet.Rejoin(node);
                break;
            case < 36 when node != other:
                Fleet.PartitionLinks.Add((node.Id, other.Id));
                break;
            case < 46:
                Fleet.PartitionLinks.Clear();
                break;
            case < 48:
                node.DiskHangs = true; // Writes that are requested meanwhile never become durable.
                break;
            case < 60 when node.DiskHangs:
                Fleet.Kill(node);
                Heal(node);
                break;
            case < 63 when node is { Replica: { } replica, Registers.Requested.Count: 0 }:
                node.Registers.Keep(replica.Registers.TakeRegisterCheckpoint());
                break;
            case < 66 when node.Replica is { } replica:
                replica.Saves.RequestCheckpoint();
                break;
            case < 70 when node.Replica is { } replica:
                replica.Registers.WishForLog();
                break;
            case < 73 when node.Replica is { } replica:
                replica.TransferLeadership(default, Fleet.Clock(node));
                Fleet.Step(node);
                break;
            case < 78:
                Remember(Fleet.Nodes[^1]);
                break;
            default:
                break;
        }
    }

    // Adds or removes the fourth node. It keeps its name, but each time its disk is empty.
    private void Remember(FleetNode spare)
    {
        if (Fleet.Nodes.Where(static n => n.Replica is { Raft.AcceptsProposals: true })
            .MaxBy(static n => n.Replica!.Raft.Term.Value) is not { Replica: { } leader } node
            || node == spare)
        {
            return;
        }

        if (leader.Raft.Configuration.Find(spare.Id) is not null)
        {
            _ = leader.RemoveMember(spare.Id, Fleet.Clock(node));
        }
        else
        {
            // The node gets an empty disk once per membership, after its removal is committed.
            if (leader.Raft.CommittedConfiguration.Configuration.Removed.Any(member =>
                member.Id == spare.Id && member.Incarnation == spare.Incarnation))
            {
                Fleet.Kill(spare);
                spare.DiskHangs = false;
                spare.Wipe();
                Fleet.Start(spare);
            }

            if (leader.Raft.ConfigurationIndex <= leader.Raft.CommitIndex)
            {
                Changes += leader.AddMember(spare.Id, spare.Incarnation, "", Fleet.Clock(node)) == ChangeOutcome.Accepted ? 1 : 0;
            }
        }

        Fleet.Step(node);
    }

    // A disk that hung has lost its writes, so the process must restart.
    private static void Heal(FleetNode node)
    {
        if (node.DiskHangs)
        {
            Fleet.Kill(node);
            node.DiskHangs = false;
        }
    }

    private sealed class Client(RandomEpochs world, int number)
    {
        private (
            FleetNode Node, int Generation, RequestId Id, string Key, Command? Write, long StartUs, RegisterName? Name,
            int Tries)? _requested;
        private int _values;

        public bool IsIdle => _requested is null;

        private Fleet Fleet => world.Fleet;

        public void Step(bool begins)
        {
            if (_requested is not { } requested)
            {
                if (begins)
                {
                    Begin();
                }
            }
            else if (Fleet.Answers.TryGetValue(requested.Id, out var result))
            {
                Answered(result);
            }
            else if (requested.Node.Replica is null || requested.Node.Generation != requested.Generation)
            {
                Record(Outcome.Unknown, default);
            }
        }

        private void Begin()
        {
            var node = Fleet.Nodes[world._random.Below(Fleet.Nodes.Length)];
            if (node.Replica is null)
            {
                return;
            }

            var key = Keys[world._random.Below(Keys.Length)];
            var deadline = 20 + world._random.Below(1500);
            if (world._random.Chance(0.5))
            {
                _requested = (node, node.Generation, default, key, null, Fleet.NowMicroseconds, null, 0);
                _requested = _requested.Value with { Id = Fleet.Get(node, key, stale: false, deadline) };
                return;
            }

            Command write = world._random.Chance(0.2)
                ? Command.Delete(B(key))
                : Command.Put(B(key), B(string.Create(CultureInfo.InvariantCulture, $"{number}-{++_values}")));
            Request(node, key, write, deadline, Fleet.NowMicroseconds, null, 0);
        }

        private void Request(FleetNode node, string key, Command write, double deadline, long start, RegisterName? attempt, int tries)
        {
            var command = attempt is { } named ? write with { WriteIdentity = new WriteIdentity.SameWrite(named) } : write;
            _requested = (node, node.Generation, Fleet.Execute(node, command, deadline), key, write, start, attempt, tries);
        }

        private void Answered(CommandResult result)
        {
            var requested = _requested!.Value;
            if (requested.Write is null)
            {
                Record(result.Code is ResultCode.Ok or ResultCode.NotFound ? Outcome.Ok : Outcome.Fail, result);
                return;
            }

            var attempt = (result.Reason as Reason.Unclear)?.Name ?? requested.Name;
            var isUnclear = result.Code == ResultCode.Indeterminate
                || (requested.Name is not null && result.Code is not (ResultCode.Ok or ResultCode.InOtherMode));
            if (isUnclear
                && attempt is { } named
                && requested.Tries < 5
                && result.Code is ResultCode.Indeterminate or ResultCode.NotLeader or ResultCode.NoQuorum)
            {
                var node = Fleet.Nodes[world._random.Below(Fleet.Nodes.Length)];
                if (node.Replica is not null
                    && attempt is not null
                    && (result.Code != ResultCode.Indeterminate || result.Reason is Reason.Unclear))
                {
                    Request(
                        node, requested.Key, requested.Write.Value, 20 + world._random.Below(400), requested.StartUs, attempt,
                        requested.Tries + 1);
                    return;
                }
            }

            world.Settled += requested.Name is not null && result.Code == ResultCode.InOtherMode ? 1 : 0;
            Record(isUnclear ? Outcome.Unknown : result.Code is ResultCode.Ok or ResultCode.NotFound ? Outcome.Ok : Outcome.Fail, result);
        }

        private void Record(Outcome outcome, CommandResult result)
        {
            var requested = _requested!.Value;
            _requested = null;
            if (requested.Write is null && outcome != Outcome.Ok)
            {
                return;
            }

            world.Done += outcome == Outcome.Ok ? 1 : 0;
            var kind = requested.Write is not { } write ? OperationKind.Get
                : write.Kind == CommandKind.Delete ? OperationKind.Delete
                : OperationKind.Put;
            var isThere = result.Code == ResultCode.Ok;
            world.History.Add(new Operation(
                number.ToString(CultureInfo.InvariantCulture), kind,
                requested.Key,
                kind == OperationKind.Put ? Text(requested.Write!.Value.Value) : null,
                null,
                requested.StartUs, outcome == Outcome.Unknown ? long.MaxValue : world.Fleet.NowMicroseconds, outcome,
                kind == OperationKind.Get && isThere ? Text(result.Value) : null,
                kind == OperationKind.Get ? isThere : null));
        }
    }
}
