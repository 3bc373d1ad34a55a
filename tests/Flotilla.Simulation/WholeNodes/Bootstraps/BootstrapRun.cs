using Flotilla.Machines;
using Flotilla.Primitives;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Bootstraps;

/// <summary>
/// A zone loses its disks while clients work, and its nodes start again with the same settings. If the survivors reach them, they must
/// rejoin, and clients continue to use them. Otherwise they may bootstrap a second cluster, and clients use only the survivors until an
/// operator has wiped that one. Either way the clients' history must be linearizable.
/// </summary>
internal sealed class BootstrapRun(WholeRun run, Rebuild rebuild)
{
    private const string Contact = "is in contact with another cluster";
    private const string SecondValue = "written to the second cluster";
    private static readonly TimeSpan BootstrapAfter = TimeSpan.FromSeconds(3);

    private List<WholeNode> Nodes => run.Supervisor.Nodes;

    public async Task RunAsync()
    {
        while (Nodes.Count < rebuild.Zones.Length)
        {
            Nodes.Add(run.Cluster[run.Cluster.Add(contact: 0, run.Configure)]);
        }

        await Runs.Healing.AwaitAsync(run, Task.CompletedTask);
        if (rebuild.IsUpgraded)
        {
            await new ClusterOperator(run).FinishUpgradeAsync();
            await Claim.PassAsync(2.1); // Each node polls for the bootstrap id once a second.
        }

        Task[] clients = [new HttpWriter(run, "http0").RunAsync(), new HttpWriter(run, "http1").RunAsync()];
        clients = [.. clients.Append(new RedisWriter(run, "redis").RunAsync()).Select(run.BeginAsync)];
        await Claim.PassAsync(1 + run.Random.NextDouble());

        var clusterId = Nodes[0].Gateway.Status.ClusterId;
        var zone = Nodes.FindAll(static node => node.Options.Zone == "a");
        await WipeAsync(zone);
        await (rebuild.IsPartitioned ? RestartBehindPartitionAsync(zone) : RestartAsync(zone));
        WholeRun.Require(Nodes.TrueForAll(node => node.Gateway.Status.ClusterId == clusterId), "Bootstrap: a node has not rejoined");

        // In a larger zone the nodes replace each other's lost replicas by themselves.
        var faults = rebuild.InterruptsCatchUp ? run.BeginAsync(Task.WhenAll(zone.Select(InterruptCatchUpAsync))) : Task.CompletedTask;
        await run.HealAsync(faults, zone is [var only] ? run.BeginAsync(ReplaceAsync(only)) : Task.CompletedTask);
        await Claim.PassAsync(0.5);
        await run.EndClientsAsync(clients);
        await new HttpWriter(run, HttpWriter.Last).ReadAllAsync();
        await Runs.Healing.CheckReplicasAsync(run);
    }

    private static bool ReportsContact(WholeNode node) =>
        node.Gateway.Status.Problems?.Any(static problem => problem.Text.Contains(Contact, StringComparison.Ordinal)) == true;

    private static Task<HttpReply> RequestOnItsHostAsync(WholeNode node, HttpMethod method, string path, string? body = null) =>
        node.Process.Enter(() => HttpCall.SendAsync(node.Http, method, path, body));

    /// <summary>Does what the manual says for a node that has lost its disk.</summary>
    private async Task ReplaceAsync(WholeNode node)
    {
        var admin = new ClusterOperator(run);
        await admin.LeaveAsync(node);
        await admin.JoinAllShardsAsync(node);
    }

    /// <summary>Strikes a node when a shard has just added it. A node for which placement has no replica is spared.</summary>
    private async Task InterruptCatchUpAsync(WholeNode node)
    {
        const double PollSeconds = 0.005;
        for (var waited = 0.0; waited < 10; waited += PollSeconds)
        {
            if (node.Runs && node.Gateway.Status.Local.Any(static replica => replica.Admitted))
            {
                run.Count("interrupted catch-up");
                await new HostFaults(run).StrikeAsync(node, run.Pick<string>(["kill", "power loss", "isolation"]));
                return;
            }

            await Claim.PassAsync(PollSeconds);
        }
    }

    private async Task WipeAsync(List<WholeNode> zone)
    {
        run.World.Say($"FAULT {string.Join(", ", zone.Select(static node => node.Host))} lose their disks");
        Nodes.RemoveAll(zone.Contains);
        await Task.WhenAll(zone.Select(node => node.KillAsync(losesPower: run.Random.Next(2) == 0)));
        foreach (var node in zone)
        {
            node.Host.Disk = SimulatedHost.NewDisk();
            node.Options = node.Options with { BootstrapAfter = BootstrapAfter, Level = FormatLevel.Newest };
        }

        await run.PauseAsync(2);
    }

    /// <summary>Starts the wiped nodes where the survivors reach them. Clients use each as soon as it has a cluster.</summary>
    private Task RestartAsync(List<WholeNode> zone) => Task.WhenAll(zone.Select(async node =>
    {
        await StartWithCrashAsync(node);
        Nodes.Add(node);
        run.Count("wiped node rejoins");
    })).Within(TimeSpan.FromSeconds(20));

    private async Task RestartBehindPartitionAsync(List<WholeNode> zone)
    {
        zone.ForEach(wiped => Nodes.ForEach(survivor => run.World.Network.Partition(wiped.Host, survivor.Host)));
        run.World.Say("FAULT zone a is partitioned");
        if (!rebuild.WipesAllFirstNodes)
        {
            var restart = RestartAsync(zone);
            await Claim.ThroughoutAsync(6, () => !zone.Exists(static node => node.Runs), "Bootstrap: it needs all first nodes");
            run.World.Network.HealAll();
            await restart;
            return;
        }

        // The clients are on the survivors' side. Otherwise one that is still connecting to a wiped node would reach the second cluster.
        zone.ForEach(wiped => run.World.Network.Partition(wiped.Host, run.World.Client));
        zone.ForEach(node => node.Options = node.Options with { Level = rebuild.FirstLevel });
        await Task.WhenAll(zone.Select(StartWithCrashAsync)).Within(TimeSpan.FromSeconds(20));
        run.Count("second bootstrap");
        await Claim.PassAsync(1);
        foreach (var key in SharedKeys.Registers)
        {
            var put = await RequestOnItsHostAsync(run.Pick(zone), HttpMethod.Put, $"/kv/{key}", $$"""{"value":"{{SecondValue}}"}""");
            WholeRun.Require(put.Status == 200, $"Bootstrap: the second cluster answers {put}");
        }

        await MeetAsync(zone);
        await WipeAsync(zone);
        run.World.Network.HealAll();
        await RestartAsync(zone);
    }

    /// <summary>Ends the partition. Both clusters report the contact, and the second one keeps its data too.</summary>
    private async Task MeetAsync(List<WholeNode> second)
    {
        second.ForEach(wiped => Nodes.ForEach(survivor => run.World.Network.Heal(wiped.Host, survivor.Host)));
        run.World.Say("FAULT zone a is partitioned ends");
        await Claim.WithinAsync(7, () => Nodes.Concat(second).All(ReportsContact), "Bootstrap: both clusters report the contact");
        await run.PauseAsync(2);
        foreach (var key in SharedKeys.Registers)
        {
            var get = await RequestOnItsHostAsync(run.Pick(second), HttpMethod.Get, $"/kv/{key}");
            WholeRun.Require(get["value"] == SecondValue, $"Bootstrap: the second cluster answers {get}");
        }
    }

    /// <summary>Starts a node soon. Every third one first loses power while it waits, bootstraps or rejoins.</summary>
    private async Task StartWithCrashAsync(WholeNode node)
    {
        await run.PauseAsync(1);
        if (run.Random.Next(3) == 0)
        {
            var start = node.StartAsync();
            await start.Within(2 * BootstrapAfter * run.Random.NextDouble()).Quietly();
            await node.KillAsync(losesPower: true);
            await start.Quietly();
        }

        await node.StartAsync();
    }
}
