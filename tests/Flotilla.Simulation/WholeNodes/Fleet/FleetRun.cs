using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Limits;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing;
using Flotilla.Testing.Machines;
using Flotilla.Topology;

namespace Flotilla.Simulation.WholeNodes.Fleet;

/// <summary>
/// A run with zones. Many faults outlast <c>--replace-after</c>, so replicas are copied, deleted and brought back while faults strike and
/// the operator works. Once the cluster has healed, a disk may be put back, or a majority be lost, while a new node takes its share.
/// </summary>
internal sealed class FleetRun(WholeRun run)
{
    private const double FaultSeconds = 10;

    private readonly ClusterOperator _operator = new(run);
    private readonly LastWriter _writer = new(run);
    private readonly Dictionary<WholeNode, SimulatedDisk> _images = [];

    private List<WholeNode> Nodes => run.Supervisor.Nodes;

    public async Task RunAsync()
    {
        // Histories of mode async need not be linearizable.
        Task[] clients = run.Settings.UsesAsync
            ? [_writer.RunAsync()]
            : [_writer.RunAsync(), new RedisWriter(run, "redis").RunAsync(), .. Enumerable.Range(0, 2).Select(WriteAsync)];
        clients = [.. clients.Select(run.BeginAsync)];
        var faults = run.BeginAsync(Task.WhenAll(new HostFaults(run).RunAsync(), DarkenZoneAsync(), TakeImagesAsync()));
        var changes = run.BeginAsync(_operator.RunAsync());
        await Claim.PassAsync(FaultSeconds);
        await run.HealAsync(faults, changes);
        if (run.Settings.Disaster == Disaster.DiskIsPutBack)
        {
            await PutBackAsync();
        }

        await run.EndClientsAsync(clients);
        await _writer.CheckAsync();
        await new HttpWriter(run, HttpWriter.Last).ReadAllAsync();
        await Runs.Healing.CheckReplicasAsync(run);
        if (run.Settings.Disaster == Disaster.LosesMajority)
        {
            await LoseMajorityAsync();
        }

        await PlacementChecks.CheckRestAsync(run);
    }

    private Task WriteAsync(int client) => new HttpWriter(run, $"http{client}").RunAsync();

    private async Task TakeImagesAsync()
    {
        await run.PauseAsync(FaultSeconds);
        Nodes.FindAll(static node => node.Runs).ForEach(node => _images[node] = node.Host.Disk.Copy());
    }

    private async Task DarkenZoneAsync()
    {
        await run.PauseAsync(2 * FaultSeconds / 3);
        var zone = run.Pick(Nodes).Options.Zone;
        var links = (from inside in Nodes
                     from outside in Nodes
                     where inside.Options.Zone == zone && outside.Options.Zone != zone
                     select (Inside: inside.Host, Outside: outside.Host)).ToList();
        run.World.Say($"FAULT zone {zone} is partitioned");
        links.ForEach(link => run.World.Network.Partition(link.Inside, link.Outside));
        await run.PauseAsync(FaultSeconds / 2);
        links.ForEach(link => run.World.Network.Heal(link.Inside, link.Outside));
        run.World.Say($"FAULT zone {zone} is partitioned ends");
    }

    /// <summary>The image has replicas that were deleted since, and lacks others. The nodes that remember more all run.</summary>
    private async Task PutBackAsync()
    {
        if (Nodes.FindAll(_images.ContainsKey) is not [_, ..] known)
        {
            return;
        }

        var node = run.Pick(known);
        run.Phase = RunPhase.Faults;
        await _operator.AddNodeAsync();
        await run.PauseAsync(2);
        run.World.Say($"DISASTER: the disk of {node.Host} is put back");
        run.Count("disk put back");
        run.Supervisor.Held.Add(node);
        await node.KillAsync();
        node.Host.Disk = _images[node];
        run.Supervisor.PutBack.Add(node);
        await run.PauseAsync(3);
        run.Supervisor.Held.Remove(node);
        await Claim.PassAsync(3); // Until it has noticed, and begun anew, it looks healthy.
        await run.HealAsync(Task.CompletedTask, Task.CompletedTask);
    }

    /// <summary>The replicas are equal, so <c>recover</c> loses nothing. The history goes on, and shows that.</summary>
    private async Task LoseMajorityAsync()
    {
        await _operator.AddNodeAsync();
        await run.PauseAsync(2);
        var voters = Nodes[0].Gateway.Status.Shards[0].Voters;
        List<WholeNode> lost = [.. run.Pick(Nodes.Where(node => voters.Contains(node.Options.NodeId)), 2)];
        run.World.Say($"DISASTER: {string.Join(" and ", lost.Select(static node => node.Host))} are lost");
        await run.Supervisor.DestroyAsync(lost);
        await Runs.Healing.AwaitAsync(run, run.BeginAsync(RecoverAsync(lost)));
        await new HttpWriter(run, HttpWriter.Last).ReadAllAsync();
    }

    private async Task RecoverAsync(List<WholeNode> lost)
    {
        await Claim.PassAsync(3);
        var shutOut = new List<WholeNode>();
        while (run.Shards.FindAll(shard => run.Cluster.LeaderOf(new ShardId(shard)) < 0) is [var shard, ..])
        {
            shutOut.AddRange(await _operator.TryRecoverAsync(shard));
            await Claim.PassAsync(0.5);
        }

        foreach (var node in lost)
        {
            await _operator.LeaveAsync(node);
            await _operator.AddNodeAsync();
        }

        // As the manual says: nodes that it has shut out, or that keep replicas from before it, need an empty data directory.
        await Claim.PassAsync(5);
        var keeping = run.Cluster.Log.Lines.FindAll(static line => line.Id.Id == PlacementChecks.ReplicaStays);
        foreach (var node in Nodes.FindAll(node => shutOut.Contains(node) || keeping.Exists(line => line.Host == node.Host)))
        {
            await _operator.AddNodeAsync();
            await _operator.RemoveNodeAsync(node);
        }
    }
}
