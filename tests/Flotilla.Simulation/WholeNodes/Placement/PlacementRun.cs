using Flotilla.Node;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Fleet;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Placement;

/// <summary>What tempts placement to make the cluster less safe.</summary>
internal enum PlacementFault
{
    /// <summary>The run is of another kind.</summary>
    None,

    /// <summary>A node pauses, restarts or is partitioned for a few seconds while one is being removed.</summary>
    InterruptedRemoval,

    /// <summary>A node keeps crashing, and is never down for as long as <c>--replace-after</c>.</summary>
    CrashLoop,

    /// <summary>A node joins with a zone that no other has, and later dies.</summary>
    MistypedZone,
}

/// <summary>
/// Four nodes in one zone meet a <see cref="PlacementFault"/> while clients write. No step of placement may lower the number of a shard's
/// working copies: no shard ever has fewer than three voters, and no copy goes to a node that is known to keep failing.
/// </summary>
internal sealed class PlacementRun(WholeRun run)
{
    private const int Replicas = 3;
    private const double ReplaceAfterSeconds = 6;

    private readonly ClusterOperator _operator = new(run);

    /// <summary>The node that must get no further replica; null while there is none.</summary>
    private WholeNode? _unfit;

    private List<WholeNode> Nodes => run.Supervisor.Nodes;

    /// <summary>The settings of a run, whose seed prescribes the fault.</summary>
    public static RunSettings SettingsFor(RunSettings drawn, ulong seed) => drawn with
    {
        Nodes = 4,
        Shards = 4 + (2 * drawn.Shards),
        Zones = 1,
        UsesQuorum = false,
        ReplaceAfter = TimeSpan.FromSeconds(ReplaceAfterSeconds),
        PlacementFault = (PlacementFault)(1 + (int)(seed % 3)),
    };

    public async Task RunAsync()
    {
        await Runs.Healing.AwaitAsync(run, Task.CompletedTask);
        Task[] clients = [run.BeginAsync(new HttpWriter(run, "http").RunAsync()), run.BeginAsync(CheckCopiesAsync())];
        await (run.Settings.PlacementFault switch
        {
            PlacementFault.InterruptedRemoval => InterruptRemovalAsync(),
            PlacementFault.CrashLoop => CrashRepeatedlyAsync(),
            _ => MistypeZoneAsync(),
        });
        await run.HealAsync(Task.CompletedTask, Task.CompletedTask);
        await run.EndClientsAsync(clients);
        await new HttpWriter(run, HttpWriter.Last).ReadAllAsync();
        await Runs.Healing.CheckReplicasAsync(run);
        await PlacementChecks.CheckRestAsync(run);
    }

    private int VotesOf(WholeNode node) =>
        Nodes.Find(other => other != node)!.Gateway.Status.Shards.Count(shard => shard.Voters.Contains(node.Options.NodeId));

    private async Task CheckCopiesAsync()
    {
        for (; !run.IsOver; await Claim.PassAsync(0.05))
        {
            var led = Nodes.Where(static node => node.Runs)
                .SelectMany(static node => node.Gateway.Status.Shards.Where(shard => shard.Leader == node.Options.NodeId));
            foreach (var shard in led)
            {
                var members = $"Placement: shard {shard.Shard} has the voters [{string.Join(' ', shard.Voters)}]";
                WholeRun.Require(shard.Voters.Count >= Replicas, members);
                WholeRun.Require(!IsCopiedToUnfit(shard), $"{members}, and is copied to a node in a crash loop");
            }
        }
    }

    private bool IsCopiedToUnfit(ShardStatus shard) => _unfit is not null && shard.Learners.Contains(_unfit.Options.NodeId);

    private async Task InterruptRemovalAsync()
    {
        var leaving = run.Pick(Nodes);
        var queried = Nodes.Find(node => node != leaving)!;
        var removal = run.BeginAsync(_operator.LeaveAsync(leaving));
        await Claim.WithinAsync(5, () => IsBeingRemoved(queried, leaving), "Placement: the removal begins");
        await run.PauseAsync(0.3);

        // The restart of another node brings new leaders, or takes away the only successor.
        var victim = run.Random.Next(3) == 0 ? run.Pick(Nodes) : leaving;
        var seconds = 2 + run.Random.NextDouble();
        await (run.Random.Next(3) switch
        {
            0 => FreezeAsync(victim, seconds),
            1 => PartitionAsync(victim, seconds),
            _ => CrashAsync(victim, seconds),
        });
        run.Count("interrupted removal");
        await Claim.WithinAsync(30, () => removal.IsCompleted, "Placement: the removal ends");
        await run.Supervisor.DestroyAsync([leaving]);

        static bool IsBeingRemoved(WholeNode queried, WholeNode leaving) => queried.Process.Enter(queried.Gateway.Status.Placement)!.Next
            .Any(step => step.Contains(leaving.Options.NodeId.Value, StringComparison.Ordinal));
    }

    private async Task CrashRepeatedlyAsync()
    {
        var looping = run.Pick(Nodes);
        var end = run.World.Now + TimeSpan.FromSeconds(3 * ReplaceAfterSeconds);
        while (run.World.Now < end)
        {
            await CrashAsync(looping, 0.2 + (2 * run.Random.NextDouble()));
            _unfit = looping;
            await Claim.PassAsync(1.5 + run.Random.NextDouble());
        }

        WholeRun.Require(VotesOf(looping) == 0, $"Placement: {looping.Host} keeps crashing, and still votes in {VotesOf(looping)} shards");
        _unfit = null;
        run.Count("crash loop");
    }

    private async Task MistypeZoneAsync()
    {
        var stray = run.Cluster[run.Cluster.Add(contact: 0, options => run.Configure(options) with { Zone = "typo" })];
        run.World.Say($"FAULT {stray.Host} joins with a mistyped zone");
        Nodes.Add(stray);
        await Claim.PassAsync(3);
        await Runs.Healing.AwaitAsync(run, Task.CompletedTask);
        var share = (int)Math.Ceiling((double)Replicas * run.Shards.Count / Nodes.Count);
        WholeRun.Require(VotesOf(stray) <= share, $"Placement: {stray.Host} votes in {VotesOf(stray)} shards, and its share is {share}");

        // The cluster heals only if it replaces the node in the other zone.
        await run.Supervisor.DestroyAsync([stray]);
        run.Count("mistyped zone");
    }

    private async Task FreezeAsync(WholeNode node, double seconds)
    {
        run.World.Say($"FAULT {node.Host} pauses");
        node.Process.IsFrozen = true;
        await Claim.PassAsync(seconds);
        node.Process.IsFrozen = false;
    }

    private async Task PartitionAsync(WholeNode node, double seconds)
    {
        run.World.Say($"FAULT {node.Host} is partitioned");
        Nodes.FindAll(other => other != node).ForEach(other => run.World.Network.Partition(node.Host, other.Host));
        await Claim.PassAsync(seconds);
        run.World.Network.HealAll();
    }

    private async Task CrashAsync(WholeNode node, double seconds)
    {
        run.World.Say($"FAULT {node.Host} crashes");
        run.Supervisor.Held.Add(node);
        await node.KillAsync();
        await Claim.PassAsync(seconds);
        run.Supervisor.Held.Remove(node);
    }
}
