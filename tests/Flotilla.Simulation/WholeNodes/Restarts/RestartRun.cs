using Flotilla.Machines;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Limits;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.WholeNodes.Restarts;

/// <summary>
/// Restarts each node once, as Kubernetes does: the next one stops as soon as the previous one answers 200 to <c>/readyz</c>. Clients write
/// so much meanwhile that a restarted node needs a stream.
/// </summary>
internal sealed class RestartRun(WholeRun run, RollingRestart restart)
{
    private const double FaultSeconds = 8;
    private const double DownSeconds = 2;
    private const int Records = 250;
    private const int StreamInstalled = 2304;
    private const int StopCostsMajority = 3012;

    private static readonly TimeSpan LongestStop = TimeSpan.FromSeconds(15);

    private readonly ClusterOperator _operator = new(run);
    private readonly LastWriter _lastWriter = new(run);

    public async Task RunAsync()
    {
        var (gateway, value) = (run.Cluster[0].Gateway, new string('v', 1000));
        await Task.WhenAll(Enumerable.Range(0, Records).Select(key => gateway.WriteAsync($"loaded-{key}", value)));

        // Histories of mode async need not be linearizable.
        var strict = new RunningNodeClient(run, restart.ForbidsFailures);
        Task[] clients =
        [
            strict.UseHttpAsync(), strict.UseRedisAsync(),
            run.Settings.UsesAsync ? _lastWriter.RunAsync() : new HttpWriter(run, "http").RunAsync(),
        ];
        clients = [.. clients.Select(run.BeginAsync)];
        var faults = restart.HasFaults ? run.BeginAsync(new HostFaults(run).RunAsync()) : Task.CompletedTask;
        var changes = run.BeginAsync(OperateAsync());
        await Claim.PassAsync(FaultSeconds);
        await run.HealAsync(faults, changes);
        await run.EndClientsAsync(clients);
        await _lastWriter.CheckAsync();
        await new HttpWriter(run, HttpWriter.Last).ReadAllAsync();
        await Runs.Healing.CheckReplicasAsync(run);
        if (restart.ForbidsFailures)
        {
            WholeRun.Require(run.Cluster.Log.Count(StreamInstalled) > 0, "Restart: the load was too light for a stream");
            WholeRun.Require(run.Cluster.Log.Count(StopCostsMajority) == 0, "Restart: a node warns that its stop costs a majority");
        }
    }

    private async Task OperateAsync()
    {
        var switched = SwitchModeAsync();
        foreach (var node in run.Pick(run.Supervisor.Nodes, run.Supervisor.Nodes.Count))
        {
            await RestartAsync(node);
        }

        await switched;
        await _operator.SwitchAsync("raft");
    }

    private async Task SwitchModeAsync()
    {
        await run.PauseAsync(2 * DownSeconds);
        await _operator.SwitchAsync(ShardModes.NameOf(restart.Mode));
    }

    private async Task RestartAsync(WholeNode node)
    {
        run.LastChange = $"restart of {node.Host}";
        while (!node.Runs || !run.Supervisor.Held.Add(node))
        {
            await Claim.PassAsync(0.1); // Another fault keeps the node down.
        }

        await node.StopAsync().Within(LongestStop);
        await Claim.PassAsync(DownSeconds);
        var committed = CommitIndexes();
        run.Supervisor.Held.Remove(node);
        while ((await HttpCall.GetAsync(node.Http, "/readyz")).Status != 200)
        {
            await Claim.PassAsync(0.05);
        }

        run.World.Say($"OPERATOR finds {node.Host} ready");
        run.Count($"restart in mode {ShardModes.NameOf(restart.Mode)}");

        // Among faults the node may have followed a leader that was deposed without knowing it.
        foreach (var replica in restart.HasFaults ? [] : node.Gateway.Status.Local.Where(static one => one.Standing == Standing.Voter))
        {
            WholeRun.Require(
                replica.LastApplied >= committed[replica.Shard],
                $"Restart: {node.Host} is ready at entry {replica.LastApplied} of shard {replica.Shard}, "
                    + $"but {committed[replica.Shard]} was committed before it started");
        }
    }

    private Dictionary<ShardId, LogIndex> CommitIndexes() => run.Supervisor.Nodes
        .Where(static node => node.Runs)
        .SelectMany(static node => node.Gateway.Status.Local)
        .GroupBy(static replica => replica.Shard, static replica => replica.CommitIndex)
        .ToDictionary(static shard => shard.Key, static shard => shard.MaxBy(static index => index.Value));
}
