using System.Globalization;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Node;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla router</c>.</summary>
internal sealed class RouterCommand : CliCommand
{
    private static readonly Flag<HostPort> Listen = new(
        "--listen", "HOST:PORT", "HTTP address for clients", Readers.Address, "127.0.0.1:3000");
    private static readonly Flag<IReadOnlyList<HostPort>> Nodes = new(
        "--nodes", "HOST:PORT,…", "HTTP addresses of nodes. One reachable node is enough", Readers.Addresses)
    { Repeatable = true };
    private static readonly Flag<string> ShardPorts = new(
        "--shard-ports", "PORT,…", "HTTP ports of nodes on this machine, as an alternative to --nodes", Readers.SomeText);
    private static readonly Flag<TimeSpan> RequestTimeout = new(
        "--request-timeout", "TIME",
        "How long the router keeps trying to complete a request",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromHours(1)),
        "5s");

    public RouterCommand()
        : base(
            "router",
            "Runs a router, which forwards requests and holds no data.",
            "flotilla router --nodes 127.0.0.1:8001,127.0.0.1:8002,127.0.0.1:8003", "listens on 127.0.0.1:3000",
            "flotilla router --listen 127.0.0.1:3001 --shard-ports 8011,8021,8031", "forwards to nodes on this machine")
    {
        Use(Listen, Nodes);
        UseUnderscored(ShardPorts);
        Use(RequestTimeout, NodeFlags.SlowRequest, NodeFlags.MaxWatches);
        Use(NodeFlags.AllowedHosts, NodeFlags.Insecure, NodeCommand.ExitWithInput);
        Use(SecurityFlags.All);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var options = Read(invocation);
        var shell = invocation.Shell;

        // A router can't bootstrap a cluster, so like a node with data it only warns of a misspelt variable.
        invocation.CheckVariables(hasData: true);
        using var stop = InputMonitor.Start(invocation.Get(NodeCommand.ExitWithInput), shell, options.Lab.Take);
        await shell.Runner.RunRouterAsync(options, shell.Err, stop.Token);
        return ExitCode.Done;
    }

    /// <summary>The router's options.</summary>
    internal static RouterOptions Read(Invocation invocation)
    {
        var nodes = invocation.TryGet(Nodes, out var given) ? given.ToList() : [];
        if (invocation.TryGet(ShardPorts, out var ports))
        {
            foreach (var port in ports.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
            {
                nodes.Add(int.TryParse(port, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number is > 0 and <= 65535
                    ? new HostPort("127.0.0.1", number)
                    : throw new UsageException($"--shard-ports: ports such as 8011,8021 are needed, not '{port}'"));
            }
        }

        if (nodes.Count == 0)
        {
            throw new UsageException("--nodes is needed: the HTTP address of at least one node (or --shard-ports)");
        }

        var listen = invocation.Get(Listen);
        if (nodes.TrueForAll(node => node == listen))
        {
            throw new UsageException($"--nodes names only {listen}, where this router listens: the HTTP address of a node is needed");
        }

        var security = SecurityFlags.Read(invocation);
        security.CheckUse(invocation, node: null, beginsCluster: false);
        security.CheckReach(invocation, ("--listen", listen));
        return new RouterOptions
        {
            Listen = listen,
            Nodes = nodes,
            AllowedHosts = NodeFlags.AllowedHostsOf(invocation),
            Insecure = invocation.Get(NodeFlags.Insecure),
            Credentials = security.Credentials,
            Auth = security.AuthOptions,
            AuditLog = security.AuditLog,
            RequestTimeout = invocation.Get(RequestTimeout),
            SlowRequest = invocation.Get(NodeFlags.SlowRequest),
            MaxWatches = invocation.TryGet(NodeFlags.MaxWatches, out var maxWatches) ? maxWatches : null,
        };
    }
}
