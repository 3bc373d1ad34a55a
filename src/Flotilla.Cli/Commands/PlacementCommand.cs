using System.CommandLine;
using Flotilla.Cli.Flags;
using Flotilla.Client;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla placement</c>.</summary>
internal sealed class PlacementCommand : CliCommand
{
    private static readonly Flag<string> Node = new(
        "--node", "ID", "Prevent only this node from being replaced. Other nodes can still be replaced [default: the whole cluster]",
        Readers.NodeName);

    private static readonly Flag<TimeSpan> For = new(
        "--for", "TIME", "How long a pause with --node lasts", Readers.Time(TimeSpan.FromSeconds(1), TimeSpan.FromDays(7)), "1h");

    private readonly Argument<string> _step = new("pause|resume") { Description = "Whether to pause or resume healing and rebalancing" };

    public PlacementCommand()
        : base(
            "placement",
            "Pauses or resumes automatic healing and rebalancing, for maintenance. flotilla status shows their progress.",
            "flotilla placement pause --node n3 --for 2h", "n3 is not replaced for two hours",
            "flotilla placement resume --node n3", "ends the pause for n3 early",
            "flotilla placement pause", "no node is replaced, however long it is down",
            "flotilla placement resume", "resumes healing and rebalancing after the maintenance")
    {
        Add(_step);
        Use(Node, For, ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation)
    {
        var (isPaused, done) = invocation.Argument(_step) switch
        {
            "pause" => (true, "healing and rebalancing are paused; to resume: flotilla placement resume"),
            "resume" => (false, "healing and rebalancing have resumed"),
            var other => throw new UsageException($"there is no placement command '{other}': use 'pause' or 'resume'"),
        };
        if (invocation.Has(For) && !(isPaused && invocation.Has(Node)))
        {
            throw new UsageException("--for is for the pause of one node: flotilla placement pause --node ID --for TIME");
        }

        return invocation.TryGet(Node, out var node)
            ? SetMaintenanceAsync(invocation, node, isPaused ? invocation.Get(For) : TimeSpan.Zero)
            : ChangeRun.FollowAsync(invocation, (client, wait, cancel) => client.PausePlacementAsync(isPaused, wait, cancel), done);
    }

    private static Task<int> SetMaintenanceAsync(Invocation invocation, string node, TimeSpan duration) => ChangeRun.FollowAsync(
        invocation,
        (client, wait, cancel) => client.SetMaintenanceAsync(node, duration, wait, cancel),
        duration > TimeSpan.Zero
            ? $"{node} is not replaced for {Readers.Show(duration)}; to end that earlier: flotilla placement resume --node {node}"
            : $"the maintenance of {node} is over");
}
