using System.Globalization;
using Flotilla.Cli.Compatibility;
using Flotilla.Cli.Dev;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Lab;
using Flotilla.Cli.Scaling;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Machines.Real;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Storage.Identity;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Cli.Commands;

/// <summary>
/// <c>flotilla dev</c>: plans the command lines of some nodes and a router, starts them as child processes (<see cref="DevCluster"/>), and
/// then runs the chaos lab and the optional autoscaler until Ctrl-C. The chaos lab lets the web console inject failures. The "genesis" is
/// the set of flags with which a cluster first started. A "plan" lists the processes to start: the nodes first, and the router last.
/// </summary>
internal sealed class DevCommand : CliCommand
{
    private const int MaxNodes = 9;

    /// <summary>
    /// The default of <c>--replace-after</c> in development, where nobody wants to wait ten minutes to see a cluster heal.
    /// </summary>
    private const string DevReplaceAfter = "20s";

    private static readonly Flag<int> Nodes = new("--nodes", "N", "Number of nodes", Readers.Number(1, MaxNodes), "3");
    private static readonly Flag<int?> Zones = new(
        "--zones", "N|off",
        $"Spread the nodes over N zones. By default, each zone then has two nodes, and --replace-after is {DevReplaceAfter}",
        Readers.OrOff(Readers.Number(1, MaxNodes)), "off");
    private static readonly Flag<string> DataDir = new("--data-dir", "DIR", "Folder for data and logs", Readers.SomeText, "./data/dev");
    private static readonly Flag<int> HttpBase = new(
        "--http-base", "PORT", "Node i serves HTTP on this port + i", Readers.Number(1, 65500), "8000");
    private static readonly Flag<int> RpcBase = new(
        "--rpc-base", "PORT", "Node i listens for RPC from other nodes on this port + i", Readers.Number(1, 65500), "50050");
    private static readonly Flag<int?> RespBase = new(
        "--resp-base", "PORT|off",
        "Node i serves Redis clients on this port + i. Its Redis Cluster port is 100 higher, and its Sentinel port is 200 higher. "
            + "Ports that are in use are skipped",
        Readers.OrOff(Readers.Number(1, 65400)), "7000");
    private static readonly Flag<int> RouterPort = new(
        "--router-port", "PORT", "HTTP port of the router", Readers.Number(1, 65535), "3000");
    private static readonly Flag<TimeSpan> ReadyWithin = new(
        "--ready-within", "TIME", "How long to wait until the cluster is ready",
        Readers.Time(TimeSpan.FromSeconds(1), TimeSpan.FromHours(1)),
        "1m");

    private static readonly Toggle Secure = new(
        "--secure", "Enable TLS, users and permissions, as in production. The certificates are created in the data folder");

    public DevCommand()
        : base(
            "dev",
            "Starts a development cluster and a router on this machine. Each node is a separate process. "
                + "Ctrl-C stops everything and keeps the data.",
            "flotilla dev", "three nodes n1, n2, n3 and a router on http://127.0.0.1:3000",
            "flotilla dev --nodes 5 --shards 5 --data-dir /tmp/five", "a larger cluster in another folder",
            "flotilla dev --zones 3", "six nodes in three zones, with automatic healing",
            "flotilla dev --secure", "three nodes with TLS, users and permissions",
            "flotilla dev --autoscale --max-nodes 5", "adds and removes nodes as the load changes",
            "flotilla dev --data-dir /tmp/other --http-base 18000 --rpc-base 18050 --router-port 18000",
            "uses other ports, to run next to another cluster")
    {
        Use(Nodes, NodeFlags.Shards, NodeFlags.Replicas, NodeFlags.Mode, NodeCommand.HealAfter, Zones, NodeCommand.ReplaceAfter);
        Use(DataDir, HttpBase, RpcBase, RespBase, NodeCommand.RespDatabase, NodeCommand.RespSentinelName, RouterPort, ReadyWithin, Secure);
        Use([ScaleFlags.AutoScale, .. ScaleFlags.Rules]);
        Use(NodeFlags.Tuning);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var setup = ReadSetup(invocation);
        var plan = PlanProcesses(invocation, setup);
        CheckPortsAreDistinct(plan);
        if (await DevPlan.BusyPortAsync(plan, TimeSpan.FromSeconds(3), shell.Time, shell.Stop) is { } busy)
        {
            await shell.Err.WriteLineAsync($"flotilla dev: {busy}");
            return ExitCode.Failed;
        }

        // The Redis ports are added only after these checks, because a Redis port that is in use is skipped instead of failing the start.
        var reservedPorts = plan.SelectMany(static process => process.Ports).Select(static port => port.Port).ToHashSet();
        var redis = new DevRedis(invocation.Get(RespBase), reservedPorts, invocation.WrittenAnywhere(NodeCommand.RespSentinelName));
        plan = [.. NodesOf(plan).Select(redis.AddPortFlags), RouterOf(plan)];

        if (setup.Token is not null)
        {
            DevToken.Save(setup.DataDir, setup.Token);
        }

        return await RunClusterAsync(invocation, setup, plan, redis);
    }

    private static IEnumerable<DevProcess> NodesOf(IReadOnlyList<DevProcess> plan) => plan.SkipLast(1);

    private static DevProcess RouterOf(IReadOnlyList<DevProcess> plan) => plan[^1];

    /// <summary>Checks the flags, and reads what an earlier start has left. With <c>--secure</c>, also makes certificates.</summary>
    private static Setup ReadSetup(Invocation invocation)
    {
        var mode = NodeFlags.ModeOf(invocation);
        NodeFlags.CheckTuning(invocation);
        var zones = invocation.Get(Zones);
        var shards = invocation.Get(NodeFlags.Shards);

        // With zones, the default is two nodes for each zone, and at least four.
        var nodes = zones is null || invocation.Has(Nodes) ? invocation.Get(Nodes) : Math.Clamp(2 * zones.Value, 4, MaxNodes);
        if (zones > nodes)
        {
            throw new UsageException($"--zones {zones} needs at least {zones} nodes");
        }

        if (zones is null)
        {
            invocation.WarnOfUnused([NodeCommand.ReplaceAfter], "--zones N");
        }

        if (invocation.Get(RespBase) is null)
        {
            invocation.WarnOfUnused([NodeCommand.RespSentinelName], "--resp-base PORT");
        }

        var shardsPerNode = (shards + nodes - 1) / nodes; // Rounded up.
        var scaleRules = ScaleFlags.IsOn(invocation) ? ScaleFlags.Read(invocation, nodes, MaxNodes, shardsPerNode) : null;
        var dataDir = Path.GetFullPath(invocation.Get(DataDir));
        var memoryPerNode = HeapLimit.ShareOf(scaleRules?.MaxNodes ?? nodes).ToString(CultureInfo.InvariantCulture);
        return new Setup(
            nodes, zones, scaleRules, dataDir,
            Token: DevToken.Of(dataDir),
            GivenGenesis: new GenesisFlags([], shards, invocation.Get(NodeFlags.Replicas)) { Mode = mode },
            EarlierGenesis: EarlierStart.FlagsIn(dataDir, MaxNodes),
            SharedFlags: FlagsOfEveryNode(invocation, hasZones: zones is not null, memoryPerNode),
            Security: DevSecurity.Make(invocation.Get(Secure), dataDir));
    }

    /// <summary>Plans the nodes that the cluster began with, then the nodes that join it, and last the router.</summary>
    private static IReadOnlyList<DevProcess> PlanProcesses(Invocation invocation, Setup setup)
    {
        // Start all nodes with the flags of the first start: a node without data would begin another cluster if its flags differed.
        var genesis = setup.EarlierGenesis ?? setup.GivenGenesis;
        var initialNodeCount = setup.EarlierGenesis?.Members.Count ?? setup.Nodes;

        // Only the first start may bootstrap a cluster. Later, an initial node that has lost its data must wait for the others.
        var bootstrapAfter = setup.EarlierGenesis is null ? "0s" : "off";
        string[] tokenFlags = setup.Token is null ? [] : [DevToken.Flag, setup.Token];
        string[] initialNodeFlags =
        [
            "--mode", ShardModes.NameOf(genesis.Mode), .. tokenFlags, NodeCommand.BootstrapAfter.Name, bootstrapAfter, .. setup.SharedFlags,
        ];
        var initialPlan = DevPlan.Make(
            initialNodeCount, genesis.Shards, genesis.Replicas, invocation.Get(HttpBase), invocation.Get(RpcBase),
            invocation.Get(RouterPort), setup.DataDir, initialNodeFlags, FlagsOfRouter(invocation));

        var joiningNumbers = Enumerable.Range(initialNodeCount + 1, MaxNodes - initialNodeCount);
        var firstNodeRpc = new HostPort("127.0.0.1", invocation.Get(RpcBase) + 1);
        return
        [
            .. NodesOf(initialPlan).Where(node => ShouldRun(DevPlan.NumberOf(node))).Select(setup.WithZoneAndCertificate),
            .. joiningNumbers.Where(ShouldRun).Select(number => PlanJoiningNode(invocation, setup, number, firstNodeRpc)),
            setup.WithCertificate(RouterOf(initialPlan)),
        ];

        // A node runs if --nodes asks for it, or if it has data from an earlier start.
        bool ShouldRun(int number) => number <= setup.Nodes || EarlierStart.Has(setup.DataDir, number);
    }

    private static DevProcess PlanJoiningNode(Invocation invocation, Setup setup, int number, HostPort contact)
    {
        var node = DevPlan.Join(number, contact, invocation.Get(HttpBase), invocation.Get(RpcBase), setup.DataDir, setup.SharedFlags);
        return setup.WithZoneAndCertificate(node);
    }

    private static void CheckPortsAreDistinct(IReadOnlyList<DevProcess> plan)
    {
        var usesByPort = plan.SelectMany(static process => process.Ports).GroupBy(static use => use.Port);
        if (usesByPort.FirstOrDefault(static uses => uses.Count() > 1) is { } conflict)
        {
            throw new UsageException(
                $"port {conflict.Key} would be used twice "
                    + $"({string.Join(" and ", conflict.Select(static use => use.Flag).Distinct(StringComparer.Ordinal))}): "
                    + "choose the bases further apart");
        }
    }

    /// <summary>Starts the processes, and runs until Ctrl-C or a failure. Always stops the processes. Returns the exit code.</summary>
    private static async Task<int> RunClusterAsync(Invocation invocation, Setup setup, IReadOnlyList<DevProcess> plan, DevRedis redis)
    {
        var shell = invocation.Shell;
        var started = shell.Time.GetTimestamp();
        var log = TextWriter.Synchronized(shell.Err);
        var options = new FlotillaClientOptions
        {
            Endpoints = [.. plan.Select(static process => process.Http)],
            Credentials = setup.Security?.Client,
            TimeProvider = shell.Time,
        };
        using var cluster = new DevCluster(plan, Path.Combine(setup.DataDir, "logs"), log, options);
        try
        {
            cluster.Start();
            if (await cluster.WaitReadyAsync(invocation.Get(ReadyWithin), shell.Stop) is { } problem)
            {
                await shell.Err.WriteLineAsync($"flotilla dev: {problem}");
                return ExitCode.Failed;
            }

            await ConfigureAsync(invocation, setup, options);
            await redis.QueryBoundPortsAsync(NodesOf(plan), options, shell.Stop);
            new DevWelcome(shell.Out, plan, setup.Security, redis).Print(cluster, setup.DataDir, shell.Time.GetElapsedTime(started));
            await ReportSkippedRedisPortsAsync(shell, plan, redis);

            await using var labClients = new LabClients(options with { Endpoints = [.. NodesOf(plan).Select(static node => node.Http)] });
            await using var lab = await LabServer.StartAsync(
                new ChaosLab(cluster, labClients), labClients,
                () => cluster.Nodes.Append(RouterOf(plan)).Select(static process => process.Http),
                NodeFlags.AllowedHostsOf(invocation), isSecure: setup.Security is not null);

            // The nodes and the router serve the web console, so they must be able to tell the browser where the lab is.
            var addressAndKey = new[] { lab.Address.ToString(), lab.Key }.OfType<string>();
            cluster.TellAll(LabLink.AddressWord + string.Join(' ', addressAndKey));

            var fleet = new DevFleet(
                cluster, (number, contact) => redis.AddPortFlags(PlanJoiningNode(invocation, setup, number, contact)), setup.DataDir);
            using var stopScaler = CancellationTokenSource.CreateLinkedTokenSource(shell.Stop);
            using var scaledCluster = new ScaledCluster(options);
            var scaling = setup.ScaleRules is { } rules
                ? new Scaler(scaledCluster, rules, fleet, log).RunAsync(stopScaler.Token)
                : Task.CompletedTask;
            try
            {
                var wasStoppedByUser = await cluster.WatchAsync(shell.Stop);
                return wasStoppedByUser ? ExitCode.Done : ExitCode.Failed;
            }
            finally
            {
                await stopScaler.CancelAsync();
                await scaling;
            }
        }
        catch (OperationCanceledException) when (shell.Stop.IsCancellationRequested)
        {
            return ExitCode.Done;
        }
        finally
        {
            await cluster.StopAsync();
            await shell.Err.WriteLineAsync($"All processes have exited. The data is kept in {setup.DataDir}.");
        }
    }

    /// <summary>The steps that need a running cluster: applying changed flags, and creating the administrator's token.</summary>
    private static async Task ConfigureAsync(Invocation invocation, Setup setup, FlotillaClientOptions options)
    {
        if (setup.EarlierGenesis is { } earlier)
        {
            await ApplyToExistingClusterAsync(invocation, earlier, setup.GivenGenesis, options, invocation.Get(ReadyWithin));
        }

        if (setup.Security is { } security && await security.MakeTokenAsync(options, invocation.Shell.Stop) is { } problem)
        {
            await invocation.Shell.Err.WriteLineAsync($"flotilla dev: {problem}");
        }
    }

    private static async Task ReportSkippedRedisPortsAsync(Shell shell, IReadOnlyList<DevProcess> plan, DevRedis redis)
    {
        var skipped = string.Join(", ", NodesOf(plan).SelectMany(redis.SkippedPortsOf).Order());
        if (skipped.Length > 0)
        {
            await shell.Err.WriteLineAsync(
                $"flotilla dev: these ports are in use, so they serve no Redis clients: {skipped} ({RespBase.Name} chooses others)");
        }
    }

    /// <summary>The flags that both initial and joining nodes get.</summary>
    private static string[] FlagsOfEveryNode(Invocation invocation, bool hasZones, string defaultMemory)
    {
        var healAfter = invocation.WrittenAnywhere(NodeCommand.HealAfter);
        var replaceAfter = invocation.WrittenAnywhere(NodeCommand.ReplaceAfter) ?? DevReplaceAfter;
        var database = invocation.Get(NodeCommand.RespDatabase);
        return
        [
            .. FlagWith(NodeCommand.HealAfter, healAfter),
            .. FlagWith(NodeCommand.ReplaceAfter, hasZones ? replaceAfter : null),
            .. FlagWith(NodeCommand.RespDatabase, database?.Name),
            .. FlagWith(NodeFlags.Memory, invocation.Has(NodeFlags.Memory) ? null : defaultMemory),
            .. NodeFlags.GivenTuning(invocation), // Includes --memory if the user has set it.
        ];
    }

    private static string[] FlagsOfRouter(Invocation invocation) =>
    [
        .. FlagWith(NodeFlags.AllowedHosts, invocation.WrittenAnywhere(NodeFlags.AllowedHosts)),
        .. FlagWith(NodeFlags.SlowRequest, invocation.WrittenAnywhere(NodeFlags.SlowRequest)),
    ];

    /// <summary>A flag and its value as arguments; none if the value is null.</summary>
    private static string[] FlagWith(Flag flag, string? value) => value is null ? [] : [flag.Name, value];

    /// <summary>Switches an existing cluster to the given mode, and reports the flags that no longer have an effect.</summary>
    private static async Task ApplyToExistingClusterAsync(
        Invocation invocation, GenesisFlags earlier, GenesisFlags given, FlotillaClientOptions options, TimeSpan timeout)
    {
        var shell = invocation.Shell;
        var requested = earlier with
        {
            Shards = invocation.Has(NodeFlags.Shards) ? given.Shards : earlier.Shards,
            Replicas = invocation.Has(NodeFlags.Replicas) ? given.Replicas : earlier.Replicas,
        };
        foreach (var difference in earlier.Differences(requested))
        {
            await shell.Err.WriteLineAsync($"flotilla dev: {difference}");
        }

        if (invocation.Has(NodeFlags.Mode))
        {
            using var limit = new TimeLimit(timeout, shell.Time, shell.Stop);
            await ModeAtStart.SwitchAsync(options, ShardModes.NameOf(given.Mode), shell.Err, limit.Token);
        }
    }

    /// <summary>What the flags and the data directory say about the cluster to start.</summary>
    /// <param name="Nodes">The number of nodes that the flags ask for.</param>
    /// <param name="Zones">The number of zones; null if the nodes have no zones.</param>
    /// <param name="ScaleRules">The rules of the autoscaler; null if it is off.</param>
    /// <param name="DataDir">The full path of the folder for data and logs.</param>
    /// <param name="Token">Distinguishes this cluster from others (<see cref="DevToken"/>); null if it began without a token.</param>
    /// <param name="GivenGenesis">The genesis that the flags of this start describe.</param>
    /// <param name="EarlierGenesis">The genesis of the cluster in the data directory; null at the first start.</param>
    /// <param name="SharedFlags">The arguments that every node gets.</param>
    /// <param name="Security">The certificates; null without <c>--secure</c>.</param>
    private sealed record Setup(
        int Nodes, int? Zones, ScaleRules? ScaleRules, string DataDir, string? Token, GenesisFlags GivenGenesis,
        GenesisFlags? EarlierGenesis, string[] SharedFlags, DevSecurity? Security)
    {
        public DevProcess WithCertificate(DevProcess process) => Security?.Protect(process) ?? process;

        public DevProcess WithZoneAndCertificate(DevProcess node) => WithCertificate(DevPlan.InZone(node, Zones));
    }
}
