using System.Runtime.ExceptionServices;
using Flotilla.Contracts;
using Flotilla.Linearizability;
using Flotilla.Machines;
using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Simulation.WholeNodes.Bootstraps;
using Flotilla.Simulation.WholeNodes.Caching;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Clocks;
using Flotilla.Simulation.WholeNodes.Fleet;
using Flotilla.Simulation.WholeNodes.Limits;
using Flotilla.Simulation.WholeNodes.Pipelines;
using Flotilla.Simulation.WholeNodes.Placement;
using Flotilla.Simulation.WholeNodes.Quotas;
using Flotilla.Simulation.WholeNodes.Recoveries;
using Flotilla.Simulation.WholeNodes.Restarts;
using Flotilla.Simulation.WholeNodes.Syncs;
using Flotilla.Simulation.WholeNodes.Transactions;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>
/// One seed on whole nodes. Clients of HTTP and Redis work while faults strike and an operator changes the cluster. Then the faults end,
/// the cluster must heal by itself, and each client checks what it has seen. Nearly all that is checked is what a user sees.
/// </summary>
public sealed class WholeRun
{
    /// <summary>Seeds from this one on run whole nodes.</summary>
    public const ulong FirstSeed = 5_000_001;

    /// <summary>From this one on, the clients send transactions over keys of several shards.</summary>
    public const ulong FirstTransactionSeed = 6_000_001;

    /// <summary>From this one on, the nodes have small limits and little memory, and some clusters are restored or recovered.</summary>
    public const ulong FirstLimitSeed = 7_000_001;

    /// <summary>From this one on, the three kinds of runs take turns, and faults strike at streams and moves.</summary>
    public const ulong FirstTransferSeed = 8_000_001;

    /// <summary>From this one on, the nodes have zones, and the cluster heals and balances itself among the faults.</summary>
    public const ulong FirstFleetSeed = 9_000_001;

    /// <summary>From this one on, caches evict while their quotas change, and some clusters are restored or recovered.</summary>
    public const ulong FirstQuotaSeed = 10_000_001;

    /// <summary>From this one on, a zone is wiped, and its nodes start again with the same settings.</summary>
    public const ulong FirstBootstrapSeed = 11_000_001;

    /// <summary>From this one on, the wall clocks of one node or of all jump by up to a day, and return.</summary>
    public const ulong FirstClockSeed = 12_000_001;

    /// <summary>A million seeds from this one on restart the nodes one by one, each as soon as the previous one is ready.</summary>
    public const ulong FirstRestartSeed = 13_000_001;

    /// <summary>From this one on, placement meets an interrupted removal, a crash loop and a mistyped zone in turn.</summary>
    public const ulong FirstPlacementSeed = 14_000_001;

    /// <summary>From this one on, the seed's number says which sync fails before all nodes lose power.</summary>
    public const ulong FirstSyncSeed = 15_000_001;

    /// <summary>A million seeds from this one on have clients that cache values with <c>CLIENT TRACKING</c>.</summary>
    public const ulong FirstCachingSeed = 17_000_001;

    /// <summary>From this one on, the caching clients meet disasters and the faults of other kinds of runs in turn.</summary>
    public const ulong FirstCachingDisasterSeed = 17_500_001;

    /// <summary>A million seeds from this one on give each node several event loops, in other kinds of runs in turn.</summary>
    public const ulong FirstLoopSeed = 18_000_001;

    /// <summary>A million seeds from this one on lose a majority or all nodes among slot moves, and are recovered or restored.</summary>
    public const ulong FirstRecoverySeed = 19_000_001;

    /// <summary>A million seeds from this one on check the order of Redis pipelines over several shards.</summary>
    public const ulong FirstPipelineSeed = 20_000_001;

    private const double FaultSeconds = 15;

    private readonly SortedDictionary<string, int> _counts = new(StringComparer.Ordinal);
    private readonly TaskCompletionSource _failed = new();
    private SimulatedProcess? _router;

    private WholeRun(ulong seedOfAnyRound)
    {
        Seed = seedOfAnyRound;
        World = new SimulatedWorld((int)(Seed % int.MaxValue));
        var seed = Seed % Seeds.PerRound;
        Settings = RunSettings.Draw(Random) with { CacheBytes = seed % 2 == 0 ? long.MaxValue : 4 << 10, ReadsByLease = seed % 3 == 0 };
        Settings = Settings with { AuditsScripts = seed % 7 > 1 };
        Settings = SettingsOf(seed);
    }

    internal ulong Seed { get; }

    /// <summary>The fault that the seed's number prescribes; null in a run without random faults.</summary>
    internal string? PrescribedFault { get; set; }

    internal SimulatedWorld World { get; }

    internal RunSettings Settings { get; private set; }

    internal Random Random => World.Random;

    internal SimulatedCluster Cluster { get; private set; } = null!;

    internal Supervisor Supervisor { get; private set; } = null!;

    internal HostPort Router { get; private set; }

    /// <summary>The shards that the operator wants, in order.</summary>
    internal List<int> Shards { get; private set; } = [];

    /// <summary>The operator's latest request and its answer.</summary>
    internal string? LastChange { get; set; }

    /// <summary>What the clients have asked and got, for the checker.</summary>
    internal List<Operation> History { get; } = [];

    internal RunPhase Phase { get; set; }

    /// <summary>No fault strikes any more, and the operator begins nothing new.</summary>
    internal bool FaultsAreOver => Phase != RunPhase.Faults;

    /// <summary>The cluster has healed: from now on every request must succeed.</summary>
    internal bool IsHealed => Phase is RunPhase.Healed or RunPhase.Over;

    /// <summary>The clients write no more.</summary>
    internal bool IsOver => Phase is RunPhase.Over or RunPhase.Lost;

    /// <summary>Runs a seed.</summary>
    /// <param name="seed">Decides everything in the run.</param>
    /// <param name="transcript">Gets the faults and the logs of all nodes; may be null.</param>
    public static SimulationResult Run(ulong seed, TextWriter? transcript = null)
    {
        var run = new WholeRun(seed);
        var settings = run.Settings.ToString();
        string? failure = null;
        AppDomain.CurrentDomain.FirstChanceException += run.NoteDefect;
        try
        {
            run.World.Run(async () =>
            {
                var life = run.LiveAsync();
                await await Task.WhenAny(run._failed.Task, life);
            });
            var verdict = LinearizabilityChecker.Check(run.History);
            failure = verdict.Ok ? null : $"{verdict.Verdict}: {verdict.Explanation}";
        }
        catch (Exception e)
        {
            failure = e is ClaimException ? e.Message : e.ToString();
        }

        AppDomain.CurrentDomain.FirstChanceException -= run.NoteDefect;
        run.World.Transcript.ForEach(line => transcript?.WriteLine(line));
        transcript?.WriteLine($"digest of all frames and lines: {run.World.Digest:x16}");
        run._counts["events"] = (int)run.World.Events;
        run.History.ForEach(operation => run.Count(operation.Outcome.ToString().ToLowerInvariant()));
        return new SimulationResult(seed, failure, settings, run._counts, run.History) { PrescribedFault = run.PrescribedFault };
    }

    /// <summary>Fails the run unless a condition holds.</summary>
    internal static void Require(bool holds, string otherwise)
    {
        if (!holds)
        {
            throw new ClaimException(otherwise);
        }
    }

    internal void Count(string what) => _counts[what] = _counts.GetValueOrDefault(what) + 1;

    internal T Pick<T>(IReadOnlyList<T> list) => list[Random.Next(list.Count)];

    /// <summary>Picks the given number of distinct items, in random order.</summary>
    internal T[] Pick<T>(IEnumerable<T> items, int count) => [.. items.OrderBy(_ => Random.Next()).Take(count)];

    /// <summary>Lets a random time pass, in seconds.</summary>
    internal Task PauseAsync(double longest) => Claim.PassAsync(longest * Random.NextDouble());

    /// <summary>The HTTP address of any node that is not shut down for good, or of the router.</summary>
    internal HostPort AnyHttp() => Random.Next(5) == 0 || Supervisor.Nodes.Count == 0 ? Router : Pick(Supervisor.Nodes).Http;

    /// <summary>Lets work go on by itself. Its failure ends the run at once.</summary>
    internal async Task BeginAsync(Task work)
    {
        await work.Quietly();
        if (!work.IsCompletedSuccessfully)
        {
            _failed.TrySetFromTask(work);
        }
    }

    /// <summary>Gives a new node the flags of this run, and its host the memory.</summary>
    internal NodeOptions Configure(NodeOptions options)
    {
        options = Settings.Apply(Settings.HasSeveralLoops ? options with { Loops = 2 + Random.Next(3) } : options);
        return Settings.HasSmallNodes ? SmallLimits.Apply(this, options) : options;
    }

    /// <summary>Destroys all nodes and the router, and starts an empty cluster on other hosts.</summary>
    internal async Task ReplaceClusterAsync(RunSettings settings)
    {
        _router!.Kill();
        await Supervisor.DestroyAsync([.. Supervisor.Nodes]);
        Settings = settings;
        await StartClusterAsync();
    }

    /// <summary>Lets faults and the operator work for some seconds. Then the cluster must heal, and the clients end.</summary>
    internal async Task StrikeAndHealAsync(Task[] clients, Func<Task> strike, double seconds = FaultSeconds)
    {
        var faults = BeginAsync(Settings.StrikesTransfers ? new TransferFaults(this).RunAsync() : strike());
        var changes = BeginAsync(new ClusterOperator(this).RunAsync());
        await Claim.PassAsync(seconds);
        await HealAsync(faults, changes);
        await Claim.PassAsync(1);
        await EndClientsAsync(clients);
    }

    /// <summary>Ends the faults, and waits until the operator's changes have ended and the cluster is healthy.</summary>
    internal async Task HealAsync(Task faults, Task changes)
    {
        Phase = RunPhase.Healing;
        await faults;
        World.Say("the faults are over");
        await Healing.AwaitAsync(this, changes);
        Phase = RunPhase.Healed;
    }

    /// <summary>Stops the clients, and waits for their last requests.</summary>
    internal Task EndClientsAsync(Task[] clients)
    {
        Phase = IsHealed ? RunPhase.Over : RunPhase.Lost;
        return Claim.WithinAsync(10, () => Array.TrueForAll(clients, static one => one.IsCompleted), "all requests have ended");
    }

    /// <summary>Waits until all nodes of a new cluster know that it has reached a format level.</summary>
    internal Task AwaitLevelAsync(int level) => Claim.WithinAsync(
        2,
        () => Supervisor.Nodes.SelectMany(static node => node.Gateway.Status.Shards).All(shard => shard.Level >= level),
        $"a new cluster has format level {level}");

    /// <summary>Adapts the drawn settings to the kind of run that a seed has.</summary>
    private RunSettings SettingsOf(ulong seed) => seed switch
    {
        >= FirstPipelineSeed and < FirstPipelineSeed + 1_000_000 => PipelineRun.SettingsOf(Settings),
        >= FirstRecoverySeed and < FirstRecoverySeed + 1_000_000 => RecoveryRun.SettingsOf(seed, Settings),
        >= FirstLoopSeed and < FirstLoopSeed + 1_000_000 => LoopSettingsOf(seed - FirstLoopSeed),
        >= FirstCachingDisasterSeed and < FirstCachingSeed + 1_000_000 => CachingDisasterSettingsOf(seed - FirstCachingDisasterSeed),
        >= FirstCachingSeed and < FirstCachingSeed + 1_000_000 => Settings.ForCaching(seed),
        >= FirstSyncSeed => Settings.ForFailedSync(SyncFault.Of(seed - FirstSyncSeed)),
        < FirstTransactionSeed => Settings,
        < FirstLimitSeed => Settings with { Transacts = true, Shards = Settings.Shards + 1 },
        >= FirstClockSeed and < FirstClockSeed + 1_000_000 => ClockRun.SettingsOf(seed, Settings),
        >= FirstBootstrapSeed and < FirstBootstrapSeed + 1_000_000 => Rebuild.SettingsOf(seed, Settings),
        >= FirstRestartSeed and < FirstRestartSeed + 1_000_000 => RollingRestart.Prescribe(Settings, seed - FirstRestartSeed),
        >= FirstPlacementSeed and < FirstPlacementSeed + 1_000_000 => PlacementRun.SettingsFor(Settings, seed),
        >= FirstQuotaSeed => Settings.ForQuotas(seed),
        >= FirstFleetSeed => Settings.ForFleet(seed, Random),
        >= FirstTransferSeed => Settings.ForTransfers(kind: seed % 5) with { HasLargeShards = seed % 3 != 0 },
        _ => Settings.WithSmallLimits() with
        {
            UsesAsync = seed % 5 == 0,
            Disaster = (seed % 8) switch
            {
                1 or 2 => Disaster.LosesAll,
                3 or 4 => Disaster.LosesMajority,
                _ => Disaster.None,
            },
        },
    };

    private RunSettings CachingDisasterSettingsOf(ulong number)
    {
        RunSettings[] ownKinds =
        [
            Settings with { Disaster = Disaster.LosesMajority },
            Settings with { Disaster = Disaster.LosesAll },
            Settings with { HasQuotas = true, UsesQuorum = false },
            Settings with { HasBursts = true },
            Settings.WithSmallLimits(),
        ];
        ulong[] otherKinds =
        [
            FirstTransactionSeed, FirstClockSeed, FirstFleetSeed, FirstBootstrapSeed, FirstRestartSeed, FirstPlacementSeed, FirstSyncSeed,
        ];
        var (turn, kind) = Math.DivRem((int)number, ownKinds.Length + otherKinds.Length);
        var settings = kind < ownKinds.Length ? ownKinds[kind] : SettingsOf(otherKinds[kind - ownKinds.Length] + (ulong)turn);
        return settings with { HasCachingClients = true };
    }

    private RunSettings LoopSettingsOf(ulong number)
    {
        // The number of kinds is a prime, so that each kind meets all settings that the seed's remainders choose.
        ulong[] kinds =
        [
            FirstSeed, FirstTransactionSeed, FirstLimitSeed, FirstSeed, FirstTransferSeed, FirstFleetSeed, FirstQuotaSeed, FirstSeed,
            FirstCachingSeed, FirstRestartSeed, FirstSyncSeed,
        ];
        var (turn, kind) = Math.DivRem((int)number, kinds.Length);
        return SettingsOf(kinds[kind] + (ulong)turn) with { HasSeveralLoops = true };
    }

    /// <summary>Records the kinds of exceptions that are defects even if they are caught, or end a task that nobody awaits.</summary>
    private void NoteDefect(object? sender, FirstChanceExceptionEventArgs thrown)
    {
        var isDefect = thrown.Exception is NullReferenceException or IndexOutOfRangeException or KeyNotFoundException or ArgumentException
            || thrown.Exception.GetType() == typeof(InvalidOperationException);
        if (isDefect && Supervisor is not null && Machine.Current is SimulatedProcess { IsDead: false } process && process.World == World)
        {
            Supervisor.Defect ??= $"{process.Host} throws {thrown.Exception}";
        }
    }

    private async Task LiveAsync()
    {
        World.Network.Latency = Settings.Latency;
        await StartClusterAsync();
        if (RunWithOwnFaults() is { } special)
        {
            await (Settings.HasCachingClients ? new CachingRun(this).AccompanyAsync(special) : special());
            return;
        }

        await (Settings switch
        {
            { HasCachingClients: true } => new CachingRun(this).RunAsync(),
            { HasQuotas: true } => new QuotaRun(this).RunAsync(),
            { HasSmallNodes: true } => new LimitRun(this).RunAsync(),
            _ => ServeMixedClientsAsync(),
        });
    }

    private Func<Task>? RunWithOwnFaults() => Settings switch
    {
        { SendsPipelines: true } => new PipelineRun(this).RunAsync,
        { LosesNodesAmongMoves: true } => new RecoveryRun(this).RunAsync,
        { ClockJump: { } jump } => new ClockRun(this, jump).RunAsync,
        { Rebuild: { } rebuild } => new BootstrapRun(this, rebuild).RunAsync,
        { Restart: { } restart } => new RestartRun(this, restart).RunAsync,
        { FailedSync: { } fault } => new SyncRun(this, fault).RunAsync,
        { PlacementFault: not PlacementFault.None } => new PlacementRun(this).RunAsync,
        { Zones: > 0 } => new FleetRun(this).RunAsync,
        { Transacts: true } => ServeTransactionsAsync,
        _ => null,
    };

    private async Task StartClusterAsync()
    {
        Shards = [.. Enumerable.Range(1, Settings.Shards)];
        Cluster = await SimulatedCluster.StartAsync(Settings.Nodes, Settings.Shards, change: Configure);
        _router = (await Cluster.StartRouterAsync()).Process;
        Router = new HostPort($"{_router.Host.Address}", 3000);
        Supervisor = new Supervisor(this);
        _ = BeginAsync(Supervisor.RunAsync());
        if (Settings.HasSmallNodes || Settings.Zones > 0 || Settings.HasQuotas)
        {
            await AwaitLevelAsync(Settings.Rebuild?.FirstLevel ?? FormatLevel.Newest);
        }
    }

    private async Task ServeTransactionsAsync()
    {
        await AwaitLevelAsync(FormatLevel.Oldest);
        var (bank, appenders, groups) = (new Bank(this), new Appenders(this), await KeyGroups.LoadAsync(this));
        var scripts = new ScriptClients(this);
        Task[] clients =
        [
            bank.TransferAsync(), bank.TransferAsync(), bank.AuditAsync(), groups.WriteAsync(), groups.ReadAsync(),
            .. Enumerable.Range(0, 4).Select(i => appenders.RunAsync($"appender{i}")), new Renewer(this).RunAsync(),
            scripts.CountAsync(), scripts.CountAsync(),
        ];
        await StrikeAndHealAsync([.. clients.Select(BeginAsync)], new StepFaults(this).RunAsync);
        await Healing.CheckTransactionsAsync(this);
        await Task.WhenAll(bank.CheckAsync(), appenders.CheckAsync());
        await Healing.CheckReplicasAsync(this);
    }

    private async Task ServeMixedClientsAsync()
    {
        var scanner = await Scanner.LoadAsync(this);
        Watcher[] watchers = [new(this), new(this)];
        var (channel, database, queues) = (new ChannelClients(this), new DatabaseClients(this), new QueueClients(this));
        var scripts = new ScriptClients(this);
        Task[] clients =
        [
            .. Enumerable.Range(0, 3).Select(i => new HttpWriter(this, $"http{i}").RunAsync()),
            .. Enumerable.Range(0, 3).Select(i => new RedisWriter(this, $"redis{i}").RunAsync()),
            .. Enumerable.Range(0, 3).Select(i => database.RunAsync($"database{i}")),
            queues.PushAsync(), queues.PushAsync(), .. Enumerable.Range(0, 4).Select(_ => queues.WorkAsync()),
            new Banker(this).RunAsync(), new ExpiryReader(this).RunAsync(), scanner.RunAsync(), channel.PublishAsync(),
            scripts.RenewAsync(), scripts.CountAsync(), scripts.CountAsync(),
        ];
        clients = [.. clients.Select(BeginAsync)];
        Array.ForEach([.. watchers.Select(static one => one.RunAsync()), channel.SubscribeAsync()], work => _ = BeginAsync(work));

        await StrikeAndHealAsync(clients, new HostFaults(this).RunAsync);
        await new HttpWriter(this, HttpWriter.Last).ReadAllAsync();
        await database.CheckAsync();
        await queues.CheckAsync();
        await Task.WhenAll([.. watchers.Select(static one => one.CheckAsync()), channel.CheckAsync(), Healing.CheckReplicasAsync(this)]);
    }
}

/// <summary>What the faults, the operator and the clients of a run do now.</summary>
internal enum RunPhase
{
    /// <summary>All of them work.</summary>
    Faults,

    /// <summary>No fault and no change begins.</summary>
    Healing,

    /// <summary>Every request must succeed.</summary>
    Healed,

    /// <summary>The cluster is healthy, and the clients stop.</summary>
    Over,

    /// <summary>The cluster has lost its majority, and the clients stop.</summary>
    Lost,
}
