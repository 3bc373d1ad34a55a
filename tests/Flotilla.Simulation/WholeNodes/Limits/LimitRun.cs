using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Limits.Model;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>What a cluster loses for good.</summary>
internal enum Disaster
{
    None,
    LosesAll,
    LosesMajority,
    DiskIsPutBack,
}

/// <summary>
/// A run with <see cref="SmallLimits"/>. Clients, backups and the operator work under faults. When the cluster has healed, it may lose
/// all nodes and be restored, or all but one and be recovered. Then the clients continue with what is left.
/// </summary>
internal sealed class LimitRun(WholeRun run)
{
    private const double FaultSeconds = 4;
    private const int Databases = 15;

    /// <summary>Few slots, so that the scripts, transactions and copies of different clients wait for each other.</summary>
    private readonly string[] _tags = [.. Enumerable.Range(0, 3).Select(_ => $"{{{run.Random.Next():x}}}")];
    private readonly List<OwnedKeys> _allKeys = [];
    private readonly OwnedKeys?[] _keysInUse = new OwnedKeys?[4];

    public async Task RunAsync()
    {
        var disaster = run.Settings.Disaster;
        var backups = new Backups(run);
        var writer = new LastWriter(run);
        _ = run.BeginAsync(new ByteBounds(run).RunAsync());
        if (disaster == Disaster.LosesAll)
        {
            await LoadLongListAsync();
            await new RetriesAfterRestore(run).IncrementAllAsync();
        }

        Task[] clients = [.. StartClients(), new Copiers(run, _tags[0]).RunAsync(), writer.RunAsync(), backups.RunAsync()];
        await run.StrikeAndHealAsync([.. clients.Select(run.BeginAsync)], new HostFaults(run).RunAsync, FaultSeconds);
        await writer.CheckAsync();
        await CheckAsync();

        if (disaster != Disaster.None)
        {
            await (disaster == Disaster.LosesAll ? RestoreAsync(run.Pick(backups.Made)) : RecoverAsync());
            run.Phase = RunPhase.Healed;
            clients = StartClients();
            await Claim.PassAsync(0.5);
            await run.EndClientsAsync(clients);
            await CheckAsync();
        }

        await FlushAsync();
    }

    private Task[] StartClients() => [.. Enumerable.Range(0, _keysInUse.Length).Select(client => run.BeginAsync(WorkAsync(client)))];

    private async Task WorkAsync(int number)
    {
        while (!run.IsOver)
        {
            if (_keysInUse[number] is not { IsInDoubt: false } keys)
            {
                keys = _keysInUse[number] = NewKeys(slots: number < 2 ? 1 : 2, wantsDatabase: number == 0);
            }

            using var client = new ModelClient(run, keys);
            await client.RunAsync();
        }
    }

    private OwnedKeys NewKeys(int slots, bool wantsDatabase)
    {
        var database = 1 + _allKeys.Count(static keys => keys.Database > 0);
        _allKeys.Add(wantsDatabase && database <= Databases
            ? new OwnedKeys(database, "")
            : new OwnedKeys(0, [.. run.Pick(_tags, slots).Select(tag => $"{tag}{_allKeys.Count}:")]));
        return _allKeys[^1];
    }

    /// <summary>A restore needs several transactions for this list.</summary>
    private async Task LoadLongListAsync()
    {
        var keys = NewKeys(slots: 1, wantsDatabase: false);
        var items = Enumerable.Range(0, 1000).Select(static item => $"{item}");
        using var client = new ModelClient(run, keys);
        await client.SendAsync([.. items.Chunk(20).Select(some => Request.Lone(["RPUSH", $"{keys.Prefixes[0]}list1", .. some]))]);
    }

    private async Task ForAllKeysAsync(Func<ModelClient, Task> work)
    {
        foreach (var keys in _allKeys)
        {
            using var client = new ModelClient(run, keys);
            await work(client);
        }
    }

    private async Task CheckAsync()
    {
        await Runs.Healing.CheckTransactionsAsync(run);
        await ForAllKeysAsync(static client => client.CheckAsync());
        await Runs.Healing.CheckReplicasAsync(run);
    }

    /// <summary>The new cluster has the usual limits, since a restore sizes its transactions for them.</summary>
    private async Task RestoreAsync(MadeBackup backup)
    {
        run.World.Say($"DISASTER: all nodes are lost; the backup is of {backup.Begun.TotalSeconds:F4} to {backup.Ended.TotalSeconds:F4}");
        await run.ReplaceClusterAsync(run.Settings with { Nodes = 3, Shards = 1 + run.Random.Next(3), HasSmallEntries = false });
        run.Phase = RunPhase.Faults;
        var faults = run.BeginAsync(new HostFaults(run).RunAsync());
        await run.PauseAsync(0.3);
        var restoring = run.BeginAsync(new RestoreOperator(run).RestoreAsync(backup));
        await Claim.PassAsync(1);
        await run.HealAsync(faults, restoring);
        await ForAllKeysAsync(client => client.RewindAsync("Restore", backup.Begun, backup.Ended));
        foreach (var keys in _allKeys)
        {
            var counts = keys.Prefixes.Select(prefix => new ModelRedis(keys.States[0]).Run(["GET", prefix + OwnedKeys.Counter])).ToList();
            WholeRun.Require(counts[0] == counts[^1], $"Restore: {keys} have half a transaction: {counts[0]} and {counts[^1]}");
        }

        // Mode async does not keep idempotency keys, so a backup of such a cluster may lack them.
        if (!run.Settings.UsesAsync)
        {
            await new RetriesAfterRestore(run).IncrementAllAsync();
            run.Count("retries after a restore");
        }
    }

    /// <summary>The survivor has all writes from before the clients start again, and misses some later ones.</summary>
    private async Task RecoverAsync()
    {
        var disaster = new LostMajority(run);
        await disaster.PrepareAsync();

        var begun = run.World.Now;
        run.Phase = RunPhase.Faults;
        var clients = StartClients();
        await disaster.StrikeAsync();
        await run.EndClientsAsync(clients);

        await disaster.RecoverAsync();
        await Runs.Healing.CheckTransactionsAsync(run);
        await ForAllKeysAsync(client => client.RewindAsync("Recovery", begun, run.World.Now));
    }

    /// <summary><c>FLUSHDB</c> empties the sharded database, whatever the limits are, and no other one.</summary>
    private async Task FlushAsync()
    {
        using var session = new RedisSession(run);
        var replies = await session.OpenAsync() ? await session.CallAsync(["FLUSHDB"], ["DBSIZE"]) : [];
        WholeRun.Require(replies is [Replies.Ok, ":0"], $"Model: FLUSHDB and DBSIZE get {string.Join(", ", replies)}");
        _allKeys.RemoveAll(static keys => keys.Database == 0);
        await CheckAsync();
    }
}
