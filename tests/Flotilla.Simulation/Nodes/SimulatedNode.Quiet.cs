using Flotilla.Raft;
using Flotilla.Raft.Quiet;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;

namespace Flotilla.Simulation.Nodes;

/// <content>
/// Quiet groups: the node's heartbeats replace those of its idle groups. They can be lost, delayed and partitioned like all messages. After
/// a restart, the first message names the new process, whose heartbeats differ.
/// </content>
public sealed partial class SimulatedNode
{
    private readonly List<(NodeId Node, Pulse Pulse)> _heard = [];
    private readonly MeasuredClocks _measuredClocks = new();
    private QuietGroups<HostedReplica>? _quiet;
    private long _quietWakeAtUs;

    private Pulse Pulse => new(Incarnation, (ulong)Boot, 0);

    /// <summary>A heartbeat of another node has arrived.</summary>
    public void Hear(NodeId node, Pulse pulse)
    {
        if (Up)
        {
            _heard.Add((node, pulse));
            ScheduleRun();
        }
    }

    /// <summary>The first message of another node's process has arrived.</summary>
    public void Meet(NodeId node, Pulse pulse)
    {
        if (Up)
        {
            foreach (var hosted in _quiet?.TakeOutlived(node, pulse.Incarnation, pulse.Boot) ?? [])
            {
                Post(hosted, static (replica, clock) => replica.Raft.LeaderIsSilent(clock.Now));
            }
        }
    }

    private void BeginQuiet()
    {
        _quiet = _world.Options.NodeHeartbeats ? new QuietGroups<HostedReplica>(Id, _world.Options.Replica.Raft) : null;
        _heard.Clear();
        _quietWakeAtUs = long.MaxValue;
        foreach (var other in _world.Nodes.Where(other => _quiet is not null && other != this))
        {
            var pulse = Pulse;
            _world.Network.Send(Number, other.Number, () => other.Meet(Id, pulse));
        }
    }

    /// <summary>Connects a new replica to the node's heartbeats.</summary>
    private Replica Beating(Replica replica)
    {
        replica.Raft.Pulse = _quiet is null ? default : Pulse;
        return replica;
    }

    private void ListenFirst()
    {
        foreach (var (node, pulse) in _heard)
        {
            _quiet?.Heard(node, pulse, Clock.Read().Now);
        }

        _heard.Clear();
    }

    private void BeforeStep(HostedReplica hosted)
    {
        hosted.Replica.Capacity.Memory = Memory;
        hosted.Replica.Raft.LoopLag = _allLate;
        hosted.Replica.Clocks.Peers = _measuredClocks.At(this, _world);
        if (_quiet?.LastHeard(hosted) is { } at)
        {
            hosted.Replica.Raft.LeaderWasHeard(at);
        }
    }

    private void AfterStep(HostedReplica hosted, Instant now)
    {
        var before = _quiet?.Count ?? 0;
        _quiet?.Note(hosted, hosted.Replica.Raft, now);
        if (_quiet is not null && _quiet.Count != before)
        {
            _world.Count(_quiet.Count > before ? "quiet" : "woken");
            _world.Say(hosted, _quiet.Count > before ? "is quiet" : "wakes");
        }
    }

    /// <summary>
    /// Sends heartbeats, and wakes replicas that have not heard from their leader. Called after all replicas have taken a step.
    /// </summary>
    private void TickQuiet(ClockReading clock)
    {
        if (_quiet is null)
        {
            return;
        }

        _quiet.ElectionTimeoutMs = Replicas.Min(static hosted => hosted.Replica.Raft.ElectionTimeoutMs);
        var to = new List<NodeId>();
        if (_quiet.TakeBeat(clock.Now, _quiet.Count < Replicas.Count, to))
        {
            foreach (var other in to.Select(_world.NodeOf))
            {
                var pulse = Pulse;
                _world.Network.Send(Number, other.Number, () => other.Hear(Id, pulse));
            }
        }

        foreach (var hosted in _quiet.TakeSilent(clock.Now))
        {
            _world.Count("leader silent");
            hosted.Inbox.Add(static (replica, now) => replica.Raft.LeaderIsSilent(now.Now));
            Step(hosted, clock);
        }

        foreach (var hosted in _quiet.TakeForlorn(clock.Now))
        {
            _world.Count("quorum silent");
            hosted.Inbox.Add(static (replica, now) => replica.Raft.QuorumIsSilent(now.Now));
            Step(hosted, clock);
        }

        WakeForQuiet();
    }

    private void WakeForQuiet()
    {
        var next = _quiet!.NextDeadline;
        if (next == Instant.Never)
        {
            return;
        }

        var at = Math.Max(Clock.TrueTimeOf(next), _world.Scheduler.NowUs + 20);
        if (at >= _quietWakeAtUs && _quietWakeAtUs > _world.Scheduler.NowUs)
        {
            return;
        }

        _quietWakeAtUs = at;
        var boot = Boot;
        _world.Scheduler.At(at, () =>
        {
            if (Up && boot == Boot && _quietWakeAtUs == at)
            {
                _quietWakeAtUs = long.MaxValue;
                ScheduleRun();
            }
        });
    }
}
