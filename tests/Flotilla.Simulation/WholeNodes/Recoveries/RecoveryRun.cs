using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Limits;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Recoveries;

/// <summary>
/// An operator adds and removes shards, and during or after the moves the cluster loses a majority, or all its nodes. That happens twice.
/// After <c>recover</c>, every slot must have one owner and its newest surviving copy, and the dry run must have named each slot that lost
/// a write. Versions must rise throughout, also across a restore of a backup from before the moves (hazards 72 and 126).
/// </summary>
internal sealed class RecoveryRun(WholeRun run)
{
    // The resting keys are not written between a disaster and the check of its losses. The busy keys are written all the time.
    private readonly CountedKey[] _resting = [.. Enumerable.Range(0, 48).Select(i => new CountedKey(run, $"resting{i}"))];
    private readonly CountedKey[] _busy = [.. Enumerable.Range(0, 8).Select(i => new CountedKey(run, $"busy{i}"))];

    private TimeSpan? _renewedAt;

    private List<WholeNode> Nodes => run.Supervisor.Nodes;

    private IEnumerable<CountedKey> Keys => _resting.Concat(_busy);

    public static RunSettings SettingsOf(ulong seed, RunSettings drawn) => drawn with
    {
        LosesNodesAmongMoves = true,
        Nodes = 3 + (int)(seed % 4),
        HasLargeShards = seed % 5 < 2,
        RequestTimeout = TimeSpan.FromSeconds(1),
    };

    public async Task RunAsync()
    {
        if (run.Settings.UsesQuorum)
        {
            await new ClusterOperator(run).SwitchAsync("quorum");
        }

        await WriteAllAsync();
        for (var left = 2; left > 0; left--)
        {
            await (run.Random.Next(4) == 0 ? LoseAllAsync() : LoseMajorityAsync());
            await WriteAllAsync();
        }

        await BackUpAsync();
    }

    private async Task LoseAllAsync()
    {
        var backup = await BackUpAsync();
        await ChangeShardsUnderLoadAsync(run.PauseAsync(4));
        run.World.Say("DISASTER: all nodes are lost");

        // Renewals count seconds, and no operator replaces a cluster in less than one.
        if (run.World.Now - _renewedAt is { TotalSeconds: < 1 and var seconds })
        {
            await Claim.PassAsync(1 - seconds);
        }

        await run.ReplaceClusterAsync(run.Settings with { Shards = 1 + run.Random.Next(3) });
        await new RestoreOperator(run).RestoreAsync(backup);
        foreach (var key in Keys)
        {
            key.Rewind(static _ => false);
            key.ForgetLostWrites();
        }
    }

    private async Task LoseMajorityAsync()
    {
        var disaster = new MoveDisaster(run);
        await ChangeShardsUnderLoadAsync(disaster.StrikeAsync());

        // The shards that still have a majority elect leaders, and the survivor applies its log.
        await Claim.WithinAsync(5, () => Nodes.TrueForAll(static node => node.Runs), "the survivors run");
        await Claim.PassAsync(2);
        var survivors = new Survivors(run);
        foreach (var key in Keys)
        {
            key.Rewind(write => survivors.Have(key.Slot, write));
        }

        using var stop = new CancellationTokenSource();
        var clients = Task.WhenAll(_busy.Chunk(4).Select(keys => run.BeginAsync(WorkAsync(keys, reads: true, stop.Token))));

        // After a long outage, nodes would have deleted old copies of slots if they did not know better.
        await Claim.PassAsync(run.Random.Next(3) == 0 ? 17 : 0);
        var recovery = new RecoveryOperator(run);
        await AwaitAsync(recovery.RecoverAllAsync());
        await Claim.WithinAsync(5, () => new Survivors(run).Disorder() is null, $"Recovery: not so: {new Survivors(run).Disorder()}");
        await CheckLossesAsync(recovery);
        await RebuildAsync(disaster.Lost, recovery.ShutOut);
        stop.Cancel();
        await clients;
    }

    // Ends when the disaster has struck. The operator does not wait for one change before it begins the next.
    private async Task ChangeShardsUnderLoadAsync(Task disaster)
    {
        // The clients only write, because nobody knows yet what the disaster will allow a read to return.
        using var stop = new CancellationTokenSource();
        var clients = Task.WhenAll(Keys.Chunk(8).Select(keys => run.BeginAsync(WorkAsync(keys, reads: false, stop.Token))));
        for (; !disaster.IsCompleted; await Task.WhenAny(disaster, run.PauseAsync(3)))
        {
            if (Nodes.FindAll(static node => node.Runs) is [_, ..] running)
            {
                await ChangeShardsAsync(run.Pick(running));
            }
        }

        await disaster;
        stop.Cancel();
        await clients;
    }

    private async Task ChangeShardsAsync(WholeNode node)
    {
        var status = node.Gateway.Status;
        var active = status.Shards.Where(static shard => shard.State == "active").ToList();
        var (change, path) = run.Random.Next(8) switch
        {
            0 => ("renew versions", "/raft/renew-versions?waitSeconds=1"),
            < 5 when active.Count > 1 => ("remove shard", $"/removeshard?shardID={run.Pick(active).Shard}"),
            _ => ("add shard", $"/addshard?shardID={status.HighestShard.Value + 1}"),
        };
        var reply = await HttpCall.SendAsync(node.Http, HttpMethod.Post, path);
        run.World.Say($"OPERATOR asks {node.Host}: {path} and gets {reply}");
        if (change == "renew versions")
        {
            _renewedAt = run.World.Now;
        }

        if (reply.Status == 200)
        {
            run.Count(change);
        }
    }

    private async Task WorkAsync(CountedKey[] keys, bool reads, CancellationToken stop)
    {
        for (; !stop.IsCancellationRequested; await run.PauseAsync(reads ? 0.3 : 0.1))
        {
            var key = run.Pick(keys);
            await (reads && run.Random.Next(2) == 0 ? key.TryReadAsync() : key.TryWriteAsync());
        }
    }

    private async Task CheckLossesAsync(RecoveryOperator recovery)
    {
        await ForAllAsync(_resting, static key => key.TryReadAsync(), "read");
        foreach (var key in _resting.Where(static key => key.HasLostWrites))
        {
            run.Count("key that has lost writes");
            WholeRun.Require(recovery.Announced.Contains(key.Slot), $"Recovery: slot {key.Slot} has lost writes, but no dry run said so");
        }

        Array.ForEach(_resting, static key => key.ForgetLostWrites());
    }

    // Replaces the lost and the excluded nodes as the manual says. The moves must then end, and the cluster must be healthy.
    private async Task RebuildAsync(List<WholeNode> lost, IEnumerable<WholeNode> shutOut)
    {
        var changes = new ClusterOperator(run);
        await AwaitAsync(ReplaceAsync());
        await Claim.WithinAsync(
            30, () => Nodes[^1].Gateway.Status.Shards.All(static shard => shard.State == "active"), "Recovery: all shards become active");
        run.Shards.Clear();
        run.Shards.AddRange(Nodes[^1].Gateway.Status.Shards.Select(static shard => shard.Shard.Value));
        await Runs.Healing.AwaitAsync(run, Task.CompletedTask);

        async Task ReplaceAsync()
        {
            await changes.AddNodeAsync();
            await changes.AddNodeAsync();
            foreach (var node in lost)
            {
                await changes.LeaveAsync(node);
            }

            foreach (var node in shutOut)
            {
                await changes.AddNodeAsync();
                await changes.RemoveNodeAsync(node);
            }
        }
    }

    private async Task AwaitAsync(Task change)
    {
        var begun = run.BeginAsync(change);
        var end = run.World.Now + TimeSpan.FromSeconds(90);
        for (; !begun.IsCompleted; await Claim.PassAsync(0.1))
        {
            WholeRun.Require(run.World.Now < end, $"Recovery: the operator does not get on: {run.LastChange}");
        }
    }

    private async Task<MadeBackup> BackUpAsync()
    {
        run.Phase = RunPhase.Healed;
        var backups = new Backups(run);
        await backups.RunAsync();
        return backups.Made[0];
    }

    private Task WriteAllAsync() => ForAllAsync(Keys, static key => key.TryWriteAsync(), "written");

    private async Task ForAllAsync(IEnumerable<CountedKey> keys, Func<CountedKey, Task<bool>> attempt, string done)
    {
        var end = run.World.Now + TimeSpan.FromSeconds(10);
        await Task.WhenAll(keys.Select(async key =>
        {
            for (; !await attempt(key); await Claim.PassAsync(0.1))
            {
                WholeRun.Require(run.World.Now < end, $"Recovery: a key in slot {key.Slot} can't be {done}");
            }
        }));
    }
}
