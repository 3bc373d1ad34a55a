using System.CommandLine;
using System.Net;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Scaling;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Compatibility;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Cli.Compatibility;

/// <summary>
/// <c>flotilla master</c>: a compatibility command. It forms a cluster from nodes that wait in <c>flotilla worker</c>, and runs a router
/// for that cluster. It can also run the autoscaler. The master holds no data.
/// </summary>
internal sealed class MasterCommand : CliCommand
{
    private const int MaxWorkers = 1000;

    private static readonly Flag<string> Mode = new(
        "--mode", "MODE",
        "Replication mode: raft, sync, chain, quorum or async. A running cluster is switched to this mode",
        Readers.OneOf("raft", "sync", "chain", "quorum", "async"),
        "sync")
    { OneDash = true };
    private static readonly Flag<HostPort> Http = new("--http", "HOST:PORT", "HTTP address for clients", Readers.Address, "localhost:8080");

    private readonly Argument<string> _port = new("RPCPORT")
    {
        Description = "Ignored, and accepted only for compatibility",
    };
    private readonly Argument<string[]> _workers = new("WORKER:PORT")
    {
        Description = "RPC address of each worker",
        Arity = ArgumentArity.OneOrMore,
    };

    public MasterCommand()
        : base(
            "master",
            "Forms a cluster from workers, with one shard per worker, and forwards requests to it. "
                + "The workers keep running if the master stops.",
            "flotilla master -mode=chain 8000 localhost:8001 localhost:8002 localhost:8003", "HTTP on localhost:8080")
    {
        Add(_port);
        Add(_workers);
        Use(Mode, Http, NodeFlags.AllowedHosts, NodeFlags.Insecure, NodeCommand.ExitWithInput, ScaleFlags.AutoScale);
        Use(ScaleFlags.Rules);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        // The port is unused, but an invalid one is still refused.
        _ = WorkerCommand.AddressOf(invocation.Argument(_port)!);
        var mode = NodeFlags.ModeOf(invocation.Get(Mode));
        HostPort[] workers = [.. (invocation.Argument(_workers) ?? []).Select(AddressOf)];
        if (workers.Distinct().Count() != workers.Length || workers.Length < 2)
        {
            throw new UsageException("at least two workers are needed, each named once; a cluster of one node is: flotilla node");
        }

        var isScaled = ScaleFlags.IsOn(invocation);
        if (isScaled)
        {
            LinuxOnly.Require("master --autoscale", "use flotilla dev --autoscale");
        }

        var rules = isScaled ? ScaleFlags.Read(invocation, minNodes: workers.Length, nodeLimit: MaxWorkers, shardsPerNode: 1) : null;

        // If all workers are on this machine, FirstOrDefault returns an empty address, whose port is 0.
        if (rules is not null && workers.FirstOrDefault(static worker => !IsOnThisMachine(worker)) is { Port: not 0 } remoteWorker)
        {
            throw new UsageException(
                $"--autoscale starts workers on this machine, where the one at {remoteWorker} can't reach them: "
                    + "use flotilla autoscale --on-scale COMMAND");
        }

        var listen = invocation.Get(Http);
        NodeFlags.CheckReach(invocation, ("--http", listen));
        var shell = invocation.Shell;
        var log = TextWriter.Synchronized(shell.Err);
        using var stop = InputMonitor.Start(invocation.Get(NodeCommand.ExitWithInput), shell);

        // FormAsync returns when the cluster works. Its result is a task that goes on adding the workers that have not answered yet.
        Task addingLateWorkers;
        try
        {
            addingLateWorkers = await ClusterFormer.FormAsync(
                [.. workers.Select(static rpc => (rpc, WorkerCommand.HttpOf(rpc)))], mode, log, stop.Token);
        }
        catch (OperationCanceledException) when (stop.Token.IsCancellationRequested)
        {
            return ExitCode.Done;
        }

        var router = new RouterOptions
        {
            Listen = listen,
            ListenFlag = $"{Http.Name} HOST:PORT",
            Nodes = [.. workers.Select(WorkerCommand.HttpOf)],
            AllowedHosts = NodeFlags.AllowedHostsOf(invocation),
            Insecure = invocation.Get(NodeFlags.Insecure),
        };
        var options = new FlotillaClientOptions { Endpoints = router.Nodes, TimeProvider = invocation.Shell.Time };
        using var scaledCluster = new ScaledCluster(options);
        var fleet = new WorkerFleet(workers[0], WorkerCommand.HttpAboveRpc, options.TimeProvider);
        var scaler = rules is null ? Task.CompletedTask : new Scaler(scaledCluster, rules, fleet, log).RunAsync(stop.Token);
        var switching = invocation.Has(Mode)
            ? ModeAtStart.SwitchAsync(options, ShardModes.NameOf(mode), log, stop.Token)
            : Task.CompletedTask;
        try
        {
            await shell.Runner.RunRouterAsync(router, log, stop.Token);
        }
        finally
        {
            await stop.CancelAsync();
            await Task.WhenAll(scaler, addingLateWorkers, switching);
        }

        return ExitCode.Done;
    }

    private static bool IsOnThisMachine(HostPort worker) =>
        worker.Host == "localhost" || (IPAddress.TryParse(worker.Host.Trim('[', ']'), out var address) && IPAddress.IsLoopback(address));

    private static HostPort AddressOf(string text) =>
        HostPort.TryParse(text, out var address, out var problem) && address.Port is > 0 and <= 65535 - WorkerCommand.HttpAboveRpc
            ? address
            : throw new UsageException($"'{text}' is not a worker's HOST:PORT{(problem is { Length: > 0 } ? $": {problem}" : "")}");
}
