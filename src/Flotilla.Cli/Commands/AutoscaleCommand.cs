using Flotilla.Cli.Flags;
using Flotilla.Cli.Scaling;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla autoscale</c>.</summary>
internal sealed class AutoscaleCommand : CliCommand
{
    private const int MostNodes = 1000;

    private static readonly Flag<string> OnScale = new(
        "--on-scale", "COMMAND",
        "Command that starts or stops nodes. It receives the desired number of nodes as its last argument and in FLOTILLA_NODES. "
            + "FLOTILLA_REMOVED names the node to stop",
        Readers.SomeText);

    private static readonly Flag<int> MinNodes = new("--min-nodes", "N", "Minimum number of nodes", Readers.Number(1, MostNodes), "3");

    private static readonly Flag<int> ShardsPerNode = new(
        "--shards-per-node", "N", "Number of shards per node", Readers.Number(1, 1000), "1");

    public AutoscaleCommand()
        : base(
            "autoscale",
            "Adds nodes and shards when the load rises, and removes them when it falls. Runs until you press Ctrl-C. "
                + "Without --on-scale, it only shows what it would do.",
            "flotilla autoscale", "shows what it would do, and why",
            "flotilla autoscale --max-nodes 9 --on-scale 'kubectl scale statefulset/flotilla --replicas'",
            "runs: kubectl scale statefulset/flotilla --replicas 5")
    {
        Use(OnScale, MinNodes);
        Use(ScaleFlags.Rules);
        Use(ShardsPerNode, CommonFlags.Endpoint, CommonFlags.Timeout);
        Use(AuthFlags.Flags);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        if (invocation.Has(OnScale))
        {
            LinuxOnly.Require("--on-scale", "use flotilla dev --autoscale");
        }

        var shell = invocation.Shell;
        var rules = ScaleFlags.Read(invocation, invocation.Get(MinNodes), MostNodes, invocation.Get(ShardsPerNode));
        var log = TextWriter.Synchronized(shell.Err);
        var fleet = invocation.TryGet(OnScale, out var command) ? new CommandFleet(command, log, shell.Time) : null;
        using var cluster = new ScaledCluster(CommonFlags.ClientOptions(invocation));
        await new Scaler(cluster, rules, fleet, log) { EndsWhenRefused = true }.RunAsync(shell.Stop);
        return ExitCode.Done;
    }
}
