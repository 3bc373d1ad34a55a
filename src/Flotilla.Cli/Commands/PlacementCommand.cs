using System.CommandLine;
using Flotilla.Cli.Flags;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla placement</c>.</summary>
internal sealed class PlacementCommand : CliCommand
{
    private readonly Argument<string> _step = new("pause|resume") { Description = "Stop healing and balancing, or let them go on" };

    public PlacementCommand()
        : base(
            "placement",
            "Pauses healing and balancing for maintenance, or lets them go on. flotilla status shows what they do.",
            "flotilla placement pause", "no node is replaced, however long it is down",
            "flotilla placement resume", "after the maintenance")
    {
        Add(_step);
        Use(ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation)
    {
        var (isPaused, done) = invocation.Argument(_step) switch
        {
            "pause" => (true, "healing and balancing are paused; to go on: flotilla placement resume"),
            "resume" => (false, "healing and balancing go on"),
            var other => throw new UsageException($"there is no placement command '{other}': use 'pause' or 'resume'"),
        };
        return ChangeRun.FollowAsync(invocation, (client, wait, cancel) => client.PausePlacementAsync(isPaused, wait, cancel), done);
    }
}
