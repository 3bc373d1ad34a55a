using Flotilla.Machines;
using Flotilla.Machines.Disk;
using Flotilla.Testing;
using Flotilla.Testing.Machines;
using Flotilla.Topology;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>Faults of processes, hosts and links, one or two at a time. Each fault ends by itself, and leaves nothing broken.</summary>
internal sealed class HostFaults(WholeRun run)
{
    private static readonly TimeSpan LongestStop = TimeSpan.FromSeconds(15);

    private readonly HashSet<WholeNode> _struck = [];
    private string? _due; // The prescribed fault, until it has struck.

    private SimulatedTcp Network => run.World.Network;

    private (string Name, Func<WholeNode, Task> Strike)[] All =>
    [
        ("kill", node => KeepDownAsync([node], static one => one.KillAsync())),
        ("power loss", node => KeepDownAsync([node], static one => one.KillAsync(losesPower: true))),
        ("power loss everywhere", _ => KeepDownAsync([.. run.Supervisor.Nodes], static one => one.KillAsync(losesPower: true))),
        ("clean stop", node => KeepDownAsync([node], StopAsync)),
        ("freeze", node => FreezeAsync(node.Process)),
        ("isolation", node => LinksAsync(node, run.Supervisor.Nodes, Network.Partition)),
        ("broken link", node => LinksAsync(node, [run.Pick(run.Supervisor.Nodes)], Network.Partition)),
        ("mute", node => LinksAsync(node, run.Supervisor.Nodes, Network.Hold)),
        ("deaf", node => LinksAsync(node, run.Supervisor.Nodes, (host, other) => Network.Hold(other, host))),
        ("reset", ResetAsync),
        ("hung disk", node => WhileAsync(on => node.Host.DiskHangs = on)),
        ("slow disk", node => WhileAsync(on => node.Host.DiskTime = TimeSpan.FromMilliseconds(on ? 100 : 1))),
        ("full disk", node => DiskErrorAsync(node, (disk, on) => disk.CapacityBytes = on ? disk.UsedBytes : 100L << 30)),
        ("failed sync", node => DiskErrorAsync(node, (disk, on) => disk.Fail(DiskOperation.Sync, times: on ? 1 : 0))),
        ("failed reads", node => WhileAsync(on => node.Host.Records?.OnRead = on && node.Runs ? () => throw new IOException("EIO") : null)),
        ("slow compaction", node => WhileAsync(on => node.Host.Records?.Backlog = on ? CompactionBacklog.Full : CompactionBacklog.Usual)),
        ("overload", node => WhileAsync(on => node.Host.LoopLag = TimeSpan.FromMilliseconds(on ? 30 : 0.05))),
        ("clock jump", node => WhileAsync(on => node.Host.ClockOffset = RunSettings.ClockError * (on ? run.Random.Next(-1, 2) : 0))),
    ];

    /// <summary>Draws faults until they are over. The first one of a run is the one that its seed prescribes.</summary>
    public async Task RunAsync()
    {
        if (run.PrescribedFault is null)
        {
            run.PrescribedFault = Prescription.Of(run.Seed, [.. All.Select(static fault => fault.Name)]);
            _due = run.PrescribedFault;
        }

        for (; !run.FaultsAreOver; await run.PauseAsync(1))
        {
            await Task.WhenAll(Enumerable.Range(0, 1 + run.Random.Next(2)).Select(_ => StrikeAsync()));
        }
    }

    /// <summary>Gives a node this fault now, or any for null, unless it has one. Returns at its end.</summary>
    public async Task StrikeAsync(WholeNode node, string? fault)
    {
        if (node.HasProcess && _struck.Add(node))
        {
            var (name, strike) = fault is null ? run.Pick(All) : All.Single(one => one.Name == fault);
            _due = name == _due ? null : _due;
            run.Count(name);
            run.World.Say($"FAULT {name}: {node.Host}");
            await strike(node);
            run.World.Say($"FAULT {name} ends: {node.Host}");
            _struck.Remove(node);
        }
    }

    private static Task StopAsync(WholeNode node) => node.Runs ? node.StopAsync().Within(LongestStop) : node.KillAsync();

    private async Task StrikeAsync()
    {
        await run.PauseAsync(0.5);

        // Leaders have more to lose.
        var leader = run.Cluster.LeaderOf(new ShardId(1));
        await StrikeAsync(leader >= 0 && run.Random.Next(2) == 0 ? run.Cluster[leader] : run.Pick(run.Supervisor.Nodes), _due);
    }

    /// <summary>Most faults last about as long as an election. Some outlast the time limit of a request.</summary>
    private Task LastAsync() => run.PauseAsync(run.Pick<double>(run.Settings.Zones == 0 ? [0.3, 1.5, 1.5, 7] : [0.3, 1.5, 7, 7]));

    private async Task WhileAsync(Action<bool> set)
    {
        set(true);
        await LastAsync();
        set(false);
    }

    private Task FreezeAsync(SimulatedProcess process) => WhileAsync(on => process.IsFrozen = on && !process.IsDead);

    private async Task KeepDownAsync(WholeNode[] nodes, Func<WholeNode, Task> end)
    {
        nodes = [.. nodes.Where(run.Supervisor.Held.Add)];
        await Task.WhenAll(nodes.Select(async node =>
        {
            await end(node);
            await LastAsync();
            run.Supervisor.Held.Remove(node);
        }));
    }

    private Task LinksAsync(WholeNode node, List<WholeNode> others, Action<SimulatedHost, SimulatedHost> damage)
    {
        var hosts = others.Where(other => other != node).Select(static other => other.Host).ToList();
        return WhileAsync(on => hosts.ForEach(host => (on ? damage : Network.Heal)(node.Host, host)));
    }

    private async Task ResetAsync(WholeNode node)
    {
        for (var i = 0; i < 10; i++)
        {
            var other = run.Random.Next(4) == 0 ? run.World.Client : run.Pick(run.Supervisor.Nodes).Host;

            // Nodes with several loops have several streams to each other, and any one of them may break alone.
            var breaksOneOnly = run.Settings.HasSeveralLoops && i % 2 == 0;
            if (breaksOneOnly && Network.ConnectionsBetween(node.Host, other) is { Count: > 0 } connections)
            {
                run.Pick(connections).Reset();
            }
            else
            {
                Network.Reset(node.Host, other);
            }

            await run.PauseAsync(0.2);
        }
    }

    private Task DiskErrorAsync(WholeNode node, Action<SimulatedDisk, bool> set) => WhileAsync(on =>
    {
        set(node.Host.Disk, on);
        node.Host.Disk.Observer = on ? (_, _) => run.Supervisor.MetDiskError.Add(node.Process) : null;
    });
}
