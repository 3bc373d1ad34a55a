using System.CommandLine;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server.Stopping;

namespace Flotilla.Cli.Commands;

/// <summary>
/// <c>flotilla ok-to-stop</c>. It runs the check itself instead of calling <c>/raft/ok-to-stop</c>, because an upgrade begins with nodes
/// that lack that route.
/// </summary>
internal sealed class OkToStopCommand : CliCommand
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    private static readonly Flag<TimeSpan> Wait = new(
        "--wait", "TIME", "Keep checking until it is safe to stop, for at most this long [default: check once]",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromDays(1)));

    private readonly Argument<string[]> _nodes = new("NODE")
    {
        Description = "The node to stop, or several nodes that would be down at the same time",
        Arity = ArgumentArity.OneOrMore,
    };

    public OkToStopCommand()
        : base(
            "ok-to-stop",
            "Checks whether a node can be stopped safely. Every shard must keep a majority of up-to-date voters without the node. "
                + "The exit code is 0 if it is safe, 10 if it is not safe now, and 11 if a shard has too few voters.",
            "flotilla ok-to-stop n1", "checks whether n1 can be stopped now",
            "flotilla ok-to-stop n1 --wait 10m", "waits until the other nodes have caught up",
            "flotilla ok-to-stop n1 n4", "checks whether both can be down at the same time")
    {
        Add(_nodes);
        Use(Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        string[] nodes = [.. invocation.Argument(_nodes)!.Select(NodeArgument.Read)];
        var wait = invocation.TryGet(Wait, out var given) ? given : TimeSpan.Zero;
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var check = new StopCheck(ReadStatusAsync, DelayAsync);
        var began = shell.Time.GetTimestamp();
        var hasSaidWhy = false;
        while (true)
        {
            var answer = await client.ConfigAsync(shell.Stop);
            if (answer.Document is not { Nodes: not null, Shards: not null } config)
            {
                return CommonFlags.Explain(invocation, answer.Outcome, answer.Error);
            }

            if (!StopCheck.KnowsAllShards(config))
            {
                if (MayWait())
                {
                    await DelayAsync(PollInterval);
                    continue;
                }

                shell.Tell("unavailable: the endpoint has not learned yet which shards there are");
                return ExitCode.Unavailable;
            }

            if (StopCheck.Refusal(config, nodes) is { } refusal)
            {
                shell.Tell($"failed: {refusal}");
                return ExitCode.Failed;
            }

            var result = await check.RunAsync(config, nodes);
            shell.Stop.ThrowIfCancellationRequested();

            // Waiting helps only while replicas are behind or down. It does not help a shard that has too few voters.
            var mayBecomeSafe = ExitCodeOf(result) == ExitCode.NotOkToStop;
            if (!mayBecomeSafe || !MayWait())
            {
                Print(invocation, result);
                return ExitCodeOf(result);
            }

            if (!hasSaidWhy)
            {
                hasSaidWhy = true;
                var shard = result.Shards.First(static shard => !shard.TooFewVoters);
                shell.Tell($"waiting for shard {shard.Shard}: {shard.Reason}");
            }

            await DelayAsync(PollInterval);
        }

        bool MayWait() => shell.Time.GetElapsedTime(began) < wait;

        Task DelayAsync(TimeSpan time) => Task.Delay(time, shell.Time, shell.Stop);

        async Task<RaftStatusDocument?> ReadStatusAsync(NodeDocument node) =>
            (await client.RaftStatusOfAsync(node.Id, shell.Stop)).Document;
    }

    private static int ExitCodeOf(OkToStopDocument result)
    {
        if (result.OkToStop)
        {
            return ExitCode.Done;
        }

        return result.Shards.All(static shard => shard.TooFewVoters) ? ExitCode.TooFewVoters : ExitCode.NotOkToStop;
    }

    private static void Print(Invocation invocation, OkToStopDocument result)
    {
        var shell = invocation.Shell;
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, result);
            return;
        }

        var names = string.Join(" and ", result.Nodes);
        shell.Out.WriteLine(result.OkToStop ? $"ok to stop {names}" : $"not ok to stop {names}: these shards would have no majority");
        foreach (var shard in result.Shards)
        {
            shell.Out.WriteLine($"shard {shard.Shard}: {shard.Reason}");
        }

        foreach (var warning in result.Warnings)
        {
            invocation.Warn(warning);
        }
    }
}
