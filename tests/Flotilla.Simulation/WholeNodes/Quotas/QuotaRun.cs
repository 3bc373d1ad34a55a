using System.Text.Json.Nodes;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Simulation.WholeNodes.Limits;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Simulation.WholeNodes.Transactions;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Quotas;

/// <summary>
/// Caches evict beside a bank, while faults strike, slots move and quotas change. When the cluster has healed, it may be restored or
/// recovered. No record outside a cache may be missing, and at rest each replica must count what a scan finds.
/// </summary>
internal sealed class QuotaRun
{
    private const double FaultSeconds = 6;

    private readonly WholeRun _run;
    private readonly QuotaOperator _quotas;
    private readonly Areas _areas;
    private readonly CachingScripts _scripts;

    public QuotaRun(WholeRun run)
    {
        _run = run;
        _quotas = new QuotaOperator(run);
        _areas = new Areas(run, _quotas);
        _scripts = new CachingScripts(run);
    }

    public async Task RunAsync()
    {
        var bank = new Bank(_run);
        var backups = new Backups(_run);
        await SetCachesAsync();
        await _areas.ProtectAsync(_areas.Any());
        Task[] clients = [.. StartClients(), bank.TransferAsync(), bank.AuditAsync(), backups.RunAsync(), ChangeAsync()];
        await _run.StrikeAndHealAsync([.. clients.Select(_run.BeginAsync)], new HostFaults(_run).RunAsync, FaultSeconds);
        await Runs.Healing.CheckTransactionsAsync(_run);
        await bank.CheckAsync();
        await CheckAsync();

        if (_run.Settings.Disaster != Disaster.None)
        {
            await (_run.Settings.Disaster == Disaster.LosesAll ? RestoreAsync(backups.Made[^1]) : RecoverAsync());
            _run.Phase = RunPhase.Healed;
            clients = StartClients();
            await Claim.PassAsync(1);
            await _run.EndClientsAsync(clients);
            await CheckAsync();
        }
    }

    private Task[] StartClients() =>
        [.. new[] { _areas.WriteAsync(), _areas.WriteAsync(), _scripts.RunAsync(), _scripts.RunAsync() }.Select(_run.BeginAsync)];

    private async Task SetCachesAsync()
    {
        await _quotas.SetAsync(CachingScripts.Kept, QuotaOperator.Plenty, evicts: false);
        await _quotas.SetAsync(CachingScripts.Database, 30_000, evicts: true);
        await _quotas.SetAsync(Areas.Cache, 4000, evicts: true);
    }

    private async Task ChangeAsync()
    {
        for (; !_run.FaultsAreOver; await _run.PauseAsync(0.7))
        {
            var area = _areas.Any();
            await (_run.Random.Next(6) switch
            {
                0 => _quotas.SetAsync(Areas.Cache, _run.Random.Next(2000, 8000), evicts: true),
                1 => _quotas.SetAsync("", QuotaOperator.Plenty + _run.Random.Next(10), evicts: false),
                2 => _quotas.SetAsync($"{Areas.Cache}other/", _run.Random.Next(1000, 3000), evicts: true),
                _ when _areas.Protected.Contains(area, StringComparer.Ordinal) => _areas.ExposeAsync(area),
                _ => _areas.ProtectAsync(area),
            });
        }
    }

    /// <summary>The new cluster has its quotas first, so its caches evict during the restore.</summary>
    private async Task RestoreAsync(MadeBackup backup)
    {
        _run.World.Say($"DISASTER: all nodes are lost; the backup is of {backup.Begun.TotalSeconds:F4}");
        await _run.ReplaceClusterAsync(_run.Settings with { Nodes = 3, Shards = 1 + _run.Random.Next(3) });
        _areas.ForgetUnless((_, existedAt) => existedAt < backup.Begun);
        _scripts.Rewind();
        foreach (var area in _areas.Protected)
        {
            await _quotas.SetAsync(area, QuotaOperator.Plenty, evicts: false);
        }

        await SetCachesAsync();
        _run.Phase = RunPhase.Faults;
        var faults = _run.BeginAsync(new HostFaults(_run).RunAsync());
        var restoring = _run.BeginAsync(new RestoreOperator(_run).RestoreAsync(backup));
        await Claim.PassAsync(1);
        await _run.HealAsync(faults, restoring);
    }

    /// <summary>The survivor's logs miss a protection. If it has heard of that by gossip, it must not evict by its older table.</summary>
    private async Task RecoverAsync()
    {
        var survivor = _run.Pick(_run.Supervisor.Nodes);
        var lost = _run.Supervisor.Nodes.FindAll(node => node != survivor);
        var changes = new ClusterOperator(_run);
        await Runs.Healing.AwaitAsync(_run, _run.BeginAsync(changes.JoinAllShardsAsync(survivor)));
        await Runs.Healing.CheckReplicasAsync(_run);
        var held = await _quotas.ListAsync(Areas.Cache);

        _run.Phase = RunPhase.Faults;
        lost.FindAll(Leads).ForEach(node => _run.World.Network.Partition(node.Host, survivor.Host));
        var area = _areas.Any();
        await _areas.ProtectAsync(area);
        await Claim.PassAsync(2);
        _run.World.Say($"DISASTER: only {survivor.Host} is left");
        await _run.Supervisor.DestroyAsync(lost);
        _areas.ForgetUnless((key, _) => held.Contains(key));
        _scripts.Rewind();
        if (survivor.Gateway.Status.Quotas.All.All(quota => quota.Prefix != area))
        {
            _run.Count("protection lost with the majority");
            _areas.Forget(area);
        }

        var clients = StartClients();
        await Runs.Healing.AwaitAsync(_run, _run.BeginAsync(changes.RecoverAsync(lost)));
        _run.Phase = RunPhase.Healed;
        await _run.EndClientsAsync(clients);
    }

    private async Task CheckAsync()
    {
        await Runs.Healing.CheckTransactionsAsync(_run);
        await Claim.PassAsync(0.5);
        await Runs.Healing.CheckReplicasAsync(_run);
        foreach (var area in _areas.Protected.ToList())
        {
            await _areas.CheckAsync(area);
        }

        var quotas = await ReportAsync();
        foreach (var quota in quotas)
        {
            // A scan of a prefix has the records of inner quotas too.
            var prefix = (string)quota!["prefix"]!;
            var scan = await _quotas.RepeatAsync(HttpMethod.Get, $"/sizes?prefix={Uri.EscapeDataString(prefix)}", body: null);
            var within = quotas.Where(other => ((string)other!["prefix"]!).StartsWith(prefix, StringComparison.Ordinal)).ToList();
            var counted = (within.Sum(static one => (long)one!["keys"]!), within.Sum(static one => (long)one!["bytes"]!));
            var found = ((long)scan.Json["keys"]!, (long)scan.Json["bytes"]!);
            WholeRun.Require(counted == found && (bool)quota["counted"]!, $"Quota: {quota} counts {counted}, and a scan finds {found}");
            WholeRun.Require(!IsOverfullCache(quota), $"Quota: a cache stays above its limit: {quota}");
            _run.Count((long)quota["evicted"]! > 0 ? "cache that has evicted" : "quota counted");
        }

        var uses = _run.Supervisor.Nodes.SelectMany(static node => node.Gateway.Status.Local)
            .Where(static replica => replica.Standing != Standing.Removed)
            .GroupBy(static replica => replica.Shard, static replica => string.Join(", ", replica.Quotas.Select(static one => one.Use)));
        foreach (var shard in uses)
        {
            WholeRun.Require(shard.All(shard.First().Equals), $"Quota: the replicas of shard {shard.Key} count {string.Join("; ", shard)}");
        }
    }

    /// <summary>
    /// A healed cluster may still balance its leaders. A report that overlaps such a transfer rightly says that it lacks the shard.
    /// </summary>
    private async Task<JsonArray> ReportAsync()
    {
        var leadersBefore = Leaders();
        var report = await _quotas.RepeatAsync(HttpMethod.Get, "/quotas", body: null);
        if (!Leaders().SequenceEqual(leadersBefore, StringComparer.Ordinal))
        {
            _run.Count("quota report during a change of leader");
            await Claim.PassAsync(0.5);
            report = await _quotas.RepeatAsync(HttpMethod.Get, "/quotas", body: null);
        }

        return report.Json["quotas"]!.AsArray();
    }

    private List<string> Leaders() =>
    [
        .. from node in _run.Supervisor.Nodes
           from replica in node.Gateway.Status.Local
           where replica.Role == Role.Leader
           select $"{node.Host} leads shard {replica.Shard}",
    ];

    private static bool Leads(WholeNode node) => node.Gateway.Status.Local.Any(static replica => replica.Role == Role.Leader);

    private static bool IsOverfullCache(JsonNode quota) => (bool)quota["evict"]! && (int?)quota["fullestPercent"] > 90;
}
