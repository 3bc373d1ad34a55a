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
/// then runs the chaos lab and the optional autoscaler until Ctrl-C. The "genesis" is the set of flags with which a cluster first started.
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

        var (httpBase, rpcBase) = (invocation.Get(HttpBase), invocation.Get(RpcBase));
        var isScaled = ScaleFlags.IsOn(invocation);
        var shardsPerNode = (shards + nodes - 1) / nodes;
        var rules = isScaled ? ScaleFlags.Read(invocation, nodes, MaxNodes, shardsPerNode) : null;
        var dataDir = Path.GetFullPath(invocation.Get(DataDir));
        var memoryPerNode = HeapLimit.ShareOf(rules?.MaxNodes ?? nodes).ToString(CultureInfo.InvariantCulture);
        var token = DevToken.Of(dataDir);

        // Start all nodes with the flags of the first start: a node without data would begin another cluster if its flags differed.
        var given = new GenesisFlags([], shards, invocation.Get(NodeFlags.Replicas)) { Mode = mode };
        var earlier = EarlierStart.FlagsIn(dataDir, MaxNodes);
        var genesis = earlier ?? given;
        var firstNodes = earlier?.Members.Count ?? nodes;
        var tuning = FlagsOfEveryNode(invocation, hasZones: zones is not null, memoryPerNode);

        // Only the first start may bootstrap a cluster. Later, an initial node that has lost its data must wait for the others.
        string[] tokenFlags = token is null ? [] : [DevToken.Flag, token];
        var bootstrapAfter = earlier is null ? "0s" : "off";
        var initial = DevPlan.Make(
            firstNodes, genesis.Shards, genesis.Replicas, httpBase, rpcBase, invocation.Get(RouterPort), dataDir,
            ["--mode", ShardModes.NameOf(genesis.Mode), .. tokenFlags, NodeCommand.BootstrapAfter.Name, bootstrapAfter, .. tuning],
            FlagsOfRouter(invocation));
        var security = DevSecurity.Make(invocation.Get(Secure), dataDir);
        var laterNumbers = Enumerable.Range(firstNodes + 1, MaxNodes - firstNodes);

        // The plan has the initial nodes, then the nodes that join later, and last the router. So SkipLast(1) selects the nodes, and [^1]
        // the router.
        IReadOnlyList<DevProcess> plan =
        [
            .. initial.SkipLast(1).Where((_, index) => IsWanted(index + 1)).Select(Node),
            .. laterNumbers.Where(IsWanted).Select(number => Joining(number, new HostPort("127.0.0.1", rpcBase + 1))),
            Protected(initial[^1]),
        ];
        if (plan.SelectMany(p => p.Ports).GroupBy(p => p.Port).FirstOrDefault(g => g.Count() > 1) is { } twice)
        {
            throw new UsageException(
                $"port {twice.Key} would be used twice "
                    + $"({string.Join(" and ", twice.Select(p => p.Flag).Distinct(StringComparer.Ordinal))}): "
                    + "choose the bases further apart");
        }

        var ready = invocation.Get(ReadyWithin);
        if (await DevPlan.BusyPortAsync(plan, TimeSpan.FromSeconds(3), shell.Time, shell.Stop) is { } busy)
        {
            await shell.Err.WriteLineAsync($"flotilla dev: {busy}");
            return ExitCode.Failed;
        }

        var reservedPorts = plan.SelectMany(static p => p.Ports).Select(static p => p.Port).ToHashSet();
        var redis = new DevRedis(invocation.Get(RespBase), reservedPorts, invocation.WrittenAnywhere(NodeCommand.RespSentinelName));
        plan = [.. plan.SkipLast(1).Select(redis.Serve), plan[^1]];

        if (token is not null)
        {
            DevToken.Keep(dataDir, token);
        }

        var logDir = Path.Combine(dataDir, "logs");
        var started = shell.Time.GetTimestamp();
        var say = TextWriter.Synchronized(shell.Err);
        var options = new FlotillaClientOptions
        {
            Endpoints = [.. plan.Select(static process => process.Http)],
            Credentials = security?.Client,
            TimeProvider = shell.Time,
        };
        using var cluster = new DevCluster(plan, logDir, say, options);
        try
        {
            cluster.Start();
            if (await cluster.WaitReadyAsync(ready, shell.Stop) is { } problem)
            {
                await shell.Err.WriteLineAsync($"flotilla dev: {problem}");
                return ExitCode.Failed;
            }

            if (earlier is not null)
            {
                await ApplyToExistingClusterAsync(invocation, earlier, given, options, ready);
            }

            if (security is not null && await security.MakeTokenAsync(options, shell.Stop) is { } missing)
            {
                await shell.Err.WriteLineAsync($"flotilla dev: {missing}");
            }

            await redis.RequestAsync(plan.SkipLast(1), options, shell.Stop);
            PrintWelcome(shell, plan, cluster, security, redis, dataDir, shell.Time.GetElapsedTime(started));
            if (string.Join(", ", plan.SkipLast(1).SelectMany(redis.MissingOf).Order()) is { Length: > 0 } taken)
            {
                await shell.Err.WriteLineAsync(
                    $"flotilla dev: these ports are in use, so they serve no Redis clients: {taken} ({RespBase.Name} chooses others)");
            }

            await using var clients = new LabClients(options with { Endpoints = [.. options.Endpoints.SkipLast(1)] });
            await using var lab = await LabServer.StartAsync(
                new ChaosLab(cluster, clients), clients,
                () => cluster.Nodes.Append(plan[^1]).Select(static process => process.Http),
                NodeFlags.AllowedHostsOf(invocation), isSecure: security is not null);

            // The console's page learns from the nodes and the router where the lab is.
            cluster.TellAll(LabLink.AddressWord + string.Join(' ', new[] { lab.Address.ToString(), lab.Key }.OfType<string>()));
            using var ending = CancellationTokenSource.CreateLinkedTokenSource(shell.Stop);
            using var scaled = new ScaledCluster(options);
            var fleet = new DevFleet(cluster, (number, contact) => redis.Serve(Joining(number, contact)), dataDir);
            var scaler = rules is null ? Task.CompletedTask : new Scaler(scaled, rules, fleet, say).RunAsync(ending.Token);
            try
            {
                return await cluster.WatchAsync(shell.Stop) ? ExitCode.Done : ExitCode.Failed;
            }
            finally
            {
                await ending.CancelAsync();
                await scaler;
            }
        }
        catch (OperationCanceledException) when (shell.Stop.IsCancellationRequested)
        {
            return ExitCode.Done;
        }
        finally
        {
            await cluster.StopAsync();
            await shell.Err.WriteLineAsync($"All processes have exited. The data is kept in {dataDir}.");
        }

        // A node runs if --nodes asks for it, or if it has data from an earlier start.
        bool IsWanted(int number) => number <= nodes || EarlierStart.Has(dataDir, number);

        DevProcess Protected(DevProcess process) => security?.Protect(process) ?? process;

        DevProcess Node(DevProcess node) => Protected(DevPlan.InZone(node, zones));

        DevProcess Joining(int number, HostPort contact) => Node(DevPlan.Join(number, contact, httpBase, rpcBase, dataDir, tuning));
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

    private static void PrintWelcome(
        Shell shell, IReadOnlyList<DevProcess> plan, DevCluster cluster, DevSecurity? security, DevRedis ports, string dataDir,
        TimeSpan took)
    {
        var (to, scheme) = (shell.Out, security is null ? "http" : "https");
        to.WriteLine(string.Create(CultureInfo.InvariantCulture, $"Flotilla is ready after {took.TotalSeconds:0.0} s."));
        to.WriteLine();
        foreach (var process in plan)
        {
            var redis = (ports.SingleOf(process) is { } single ? $"   {(security is null ? "redis" : "rediss")}://{single}" : "")
                + (ports.ClusterOf(process) is { } master ? $"   cluster {master.Port}" : "")
                + (ports.SentinelOf(process) is { } sentinel ? $"   sentinel {sentinel.Port}" : "");
            var zone = process.Zone is null ? "" : $"   zone {process.Zone}";
            to.WriteLine($"  {process.Name,-8} {scheme}://{process.Http}{redis}{zone}   pid {cluster.PidOf(process)}");
        }

        var router = plan[^1].Http;
        var endpoint = router.Port == 3000 ? "" : $" --endpoint {scheme}://{router}";
        to.WriteLine();
        to.WriteLine($"Open the web console in a browser: {scheme}://{plan[0].Http}");
        to.WriteLine();
        to.WriteLine("Try, in another terminal:");
        var authenticated = "";
        if (security is not null)
        {
            var (ca, certificate) = (ShellLine.Word(security.Authority), ShellLine.Word(security.Certificate));
            authenticated =
                $" --cacert {ca} --cert {certificate} --key {ShellLine.Word(Path.ChangeExtension(security.Certificate, ".key"))}";
            to.WriteLine(OperatingSystem.IsWindows()
                ? $"  Set-Item env:FLOTILLA_CA {ca}; Set-Item env:FLOTILLA_CERT {certificate}"
                : $"  export FLOTILLA_CA={ca} FLOTILLA_CERT={certificate}");
        }

        // Each Windows shell quotes JSON differently.
        if (!OperatingSystem.IsWindows())
        {
            to.WriteLine($"  curl{authenticated} -X PUT {scheme}://{router}/kv/hello -d '{{\"value\":\"world\"}}'");
            to.WriteLine($"  curl{authenticated} {scheme}://{router}/kv/hello");
        }

        to.WriteLine($"  {ShellLine.Program} put hello world{endpoint}");
        to.WriteLine($"  {ShellLine.Program} get hello{endpoint}");
        if (ports.SingleOf(plan[0]) is { Port: var redisPort })
        {
            var tls = security is null ? ""
                : $" --tls --cacert {ShellLine.Word(security.Authority)} --cert {ShellLine.Word(security.Certificate)}"
                    + $" --key {ShellLine.Word(Path.ChangeExtension(security.Certificate, ".key"))}";
            to.WriteLine($"  redis-cli -p {redisPort}{tls} get hello");
        }

        to.WriteLine($"  {ShellLine.Program} status{endpoint}");
        to.WriteLine($"  {ShellLine.Program} bench{endpoint}");
        if (security is not null)
        {
            to.WriteLine($"  {ShellLine.Program} user set ann read=hello{endpoint}");
            to.WriteLine($"  {ShellLine.Program} user token ann --out ann.token{endpoint}");
            var unauthenticated = OperatingSystem.IsWindows() ? "Remove-Item env:FLOTILLA_CERT;" : "env -u FLOTILLA_CERT";
            to.WriteLine($"  {unauthenticated} {ShellLine.Program} put hello again --token-file ann.token{endpoint}   # refused");
        }

        to.WriteLine();
        to.WriteLine($"Data and logs: {dataDir}. Ctrl-C stops everything and keeps the data.");
        to.Flush();
    }
}
