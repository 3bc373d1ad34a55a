using Flotilla.Backup.Transport;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary>
/// Runs a change of the cluster that takes time, such as adding a node, for the commands that make one. It repeats the request until the
/// response says that the change is done, and prints each shard's progress to standard error.
/// </summary>
internal static class ChangeRun
{
    /// <summary>How long to wait.</summary>
    public static Flag<TimeSpan> Wait { get; } = new(
        "--wait", "TIME", "How long to wait for the operation to finish",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromDays(1)), "10m");

    /// <summary>Restricts the command to one shard.</summary>
    public static Flag<int> Shard { get; } = new(
        "--shard", "N", "Apply the command to this shard only [default: every shard]", Readers.Number(1, 1_000_000));

    private const string ContinuesByItself = "the change continues by itself; run the same command again to see its state";

    private static readonly TimeSpan WaitPerRequest = TimeSpan.FromSeconds(1);

    /// <summary>The selected shard, or null for all.</summary>
    public static int? ShardOf(Invocation invocation) => invocation.TryGet(Shard, out var shard) ? shard : null;

    /// <summary>Repeats the request until the change is done. Returns the exit code.</summary>
    /// <param name="invocation">The command's invocation.</param>
    /// <param name="send">Sends the request. The server may wait before it answers.</param>
    /// <param name="doneMessage">The text to print at the end.</param>
    /// <param name="unfinishedMessage">What the user must know if the command ends before the change is done.</param>
    public static Task<int> FollowAsync(
        Invocation invocation,
        Func<FlotillaClient, TimeSpan, CancellationToken, ValueTask<DocumentResult<ChangeDocument>>> send,
        string doneMessage,
        string unfinishedMessage = ContinuesByItself) =>
        FollowAsync(invocation, send, _ => doneMessage, unfinishedMessage);

    /// <summary>Repeats the request until the change is done, and prints a text about the last answer. Returns the exit code.</summary>
    public static async Task<int> FollowAsync(
        Invocation invocation,
        Func<FlotillaClient, TimeSpan, CancellationToken, ValueTask<DocumentResult<ChangeDocument>>> send,
        Func<ChangeDocument, string> doneMessage,
        string unfinishedMessage = ContinuesByItself)
    {
        try
        {
            return await PollAsync(invocation, send, doneMessage, unfinishedMessage);
        }
        catch (OperationCanceledException) when (invocation.Shell.Stop.IsCancellationRequested)
        {
            await invocation.Shell.Err.WriteLineAsync($"interrupted: {unfinishedMessage}");
            return ExitCode.Interrupted;
        }
    }

    private static async Task<int> PollAsync(
        Invocation invocation,
        Func<FlotillaClient, TimeSpan, CancellationToken, ValueTask<DocumentResult<ChangeDocument>>> send,
        Func<ChangeDocument, string> doneMessage,
        string unfinishedMessage)
    {
        var shell = invocation.Shell;
        var wait = invocation.Get(Wait);
        var started = shell.Time.GetTimestamp();

        // The server waits before it answers, so allow more time than for a read.
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation) with { ReadAttemptTimeout = TimeSpan.FromSeconds(5) });
        var printedStates = new Dictionary<int, string>();
        var warned = new HashSet<string>(StringComparer.Ordinal);
        var hasBegun = false;
        while (true)
        {
            var result = await send(client, WaitPerRequest, shell.Stop);
            if (result.Document is not { Shards: not null } change)
            {
                shell.Stop.ThrowIfCancellationRequested();

                // One shard may have refused the change while others have made it. Print the progress of those other shards only, because
                // the error's message, which ExplainFailure prints, already contains the detail of the refusing shard.
                var refusal = result.Error?.Message ?? "";
                var otherShards = result.Error?.Shards.Where(shard => !IsRefusingShard(shard, refusal));
                PrintProgress(shell, printedStates, otherShards ?? []);
                hasBegun |= result.Error?.Shards.Any(static shard => shard.Done) == true;
                return ExplainFailure(shell, result.Outcome, result.Error, hasBegun, unfinishedMessage);
            }

            hasBegun = true;
            PrintProgress(shell, printedStates, change.Shards);
            foreach (var warning in change.Warnings ?? [])
            {
                var isNew = warned.Add(warning);
                if (isNew)
                {
                    shell.Err.WriteLine($"warning: {Printable.Field(warning)}");
                }
            }

            if (change.Done)
            {
                if (CommonFlags.Json(invocation))
                {
                    Json.WriteLine(shell.Out, change);
                }
                else
                {
                    shell.Out.WriteLine(doneMessage(change));
                }

                return ExitCode.Done;
            }

            if (shell.Time.GetElapsedTime(started) >= wait)
            {
                shell.Err.WriteLine($"not done after {Readers.Show(wait)}: {unfinishedMessage}");
                return ExitCode.Unavailable;
            }
        }
    }

    private static bool IsRefusingShard(ShardChangeDocument shard, string refusal) =>
        !shard.Done && shard.Detail is { Length: > 0 } detail && refusal.Contains(detail, StringComparison.Ordinal);

    /// <summary>Prints the state of each shard if it has changed.</summary>
    private static void PrintProgress(Shell shell, Dictionary<int, string> printedStates, IEnumerable<ShardChangeDocument> shards)
    {
        foreach (var shard in shards)
        {
            var text = shard.Detail ?? (shard.Done ? "done" : "under way");
            if (!printedStates.TryGetValue(shard.Shard, out var before) || !string.Equals(before, text, StringComparison.Ordinal))
            {
                printedStates[shard.Shard] = text;
                shell.Err.WriteLine($"shard {shard.Shard}: {text}");
            }
        }
    }

    /// <summary>
    /// Prints why the command ended before the change was done. Unlike a write, the change may be partly done, and an immediate
    /// retry helps only if the cause is gone.
    /// </summary>
    private static int ExplainFailure(Shell shell, CallOutcome outcome, CallError? error, bool hasBegun, string unfinishedMessage)
    {
        var why = error is null ? $"{outcome}." : $"{error.Message.TrimEnd('.')} ({error.Code}).";
        shell.Err.WriteLine((outcome, error?.Code) switch
        {
            (CallOutcome.NotFound, _) => $"not found: {error?.Message}",
            (CallOutcome.Unavailable, "unreachable") =>
                $"unavailable: {why} Is the cluster running? `flotilla dev` starts one; "
                    + $"--endpoint or FLOTILLA_ENDPOINT names another.{(hasBegun ? $" If it is: {unfinishedMessage}." : "")}",
            (CallOutcome.Unavailable, "not_joined") => $"unavailable: {why}",
            (CallOutcome.Unavailable, "replica_unavailable") =>
                $"refused: {why} Fix the cause, and run the same command again to continue.",
            (CallOutcome.Unavailable, _) => $"unavailable: {why} Run the same command again{(hasBegun ? " to continue" : "")}.",
            (CallOutcome.Unknown, _) => $"outcome unknown: {why} The change may have begun: flotilla status shows its state.",
            _ when hasBegun && RefusedException.IsRefusal(outcome, error) =>
                $"failed: {why} This was after the change had begun: {unfinishedMessage}.",
            _ => $"failed: {why}",
        });

        // The exit code for "unavailable" would say that nothing was changed.
        return outcome == CallOutcome.Unavailable && hasBegun ? ExitCode.Unknown : ExitCode.Of(outcome);
    }
}
