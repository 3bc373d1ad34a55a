using System.Diagnostics;
using System.Globalization;
using Flotilla.Contracts;

namespace Flotilla.Cli.Scaling;

/// <summary>
/// Starts and stops nodes through an operator's command. The command gets the desired number of nodes, not "one more", so it is safe to
/// call twice. The same call is repeated only after a minute, and after a failure no call at all is made for a minute.
/// </summary>
/// <param name="command">
/// A shell command, called with the number of nodes as its last argument and in <c>FLOTILLA_NODES</c>. <c>FLOTILLA_REMOVED</c>
/// names the node to stop, and is empty if nodes should be added.
/// </param>
/// <param name="say">Receives the command's output.</param>
/// <param name="time">The clock.</param>
internal sealed class CommandFleet(string command, TextWriter say, TimeProvider time) : IFleet
{
    private static readonly TimeSpan RepeatInterval = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan RunTimeout = TimeSpan.FromMinutes(10);

    /// <summary>How long to wait for the command before polling the cluster again.</summary>
    private static readonly TimeSpan PollWait = TimeSpan.FromSeconds(10);

    /// <summary>The last call that has ended.</summary>
    private (int Total, long EndedAt, string? Problem)? _last;

    /// <summary>A call that is still running after <see cref="PollWait"/>. No second call is started meanwhile.</summary>
    private (int Total, Task<string?> Run)? _running;

    /// <inheritdoc/>
    public Task<string?> StartAsync(int total, ClusterInfo info, CancellationToken stop) => RunAsync(total, null, stop);

    /// <inheritdoc/>
    public Task<string?> EndAsync(NodeInfo node, int left, CancellationToken stop) =>
        RunAsync(left, node.Name, stop);

    private async Task<string?> RunAsync(int total, string? removed, CancellationToken stop)
    {
        if (_running is null && _last is { } last)
        {
            // Back off after a failure even if the total has changed, because the cloud provider may be rate limiting the calls.
            var needsInterval = last.Total == total || last.Problem is not null;
            if (needsInterval && time.GetElapsedTime(last.EndedAt) < RepeatInterval)
            {
                return last.Problem;
            }
        }

        // Keep waiting for the call that is still running, or else start a new one.
        var (nodes, run) = _running ?? (total, CallAsync(total, removed, stop));
        await ((Task)run).WaitAsync(PollWait, time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (run.IsCompleted || stop.IsCancellationRequested)
        {
            _running = null;
            return await run;
        }

        _running = (nodes, run);
        return $"The command for {nodes} nodes is still running (timeout: {RunTimeout.TotalMinutes} minutes): {command} {nodes}";
    }

    private async Task<string?> CallAsync(int total, string? removed, CancellationToken stop)
    {
        var problem = await ExecuteAsync(total, removed, stop);
        _last = (total, time.GetTimestamp(), problem);
        return problem;
    }

    private async Task<string?> ExecuteAsync(int total, string? removed, CancellationToken stop)
    {
        var nodes = total.ToString(CultureInfo.InvariantCulture);
        var start = new ProcessStartInfo("/bin/sh", ["-c", command + " \"$@\"", "flotilla", nodes])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
        };
        start.Environment["FLOTILLA_NODES"] = nodes;
        start.Environment["FLOTILLA_REMOVED"] = removed ?? "";
        using var process = Process.Start(start)!;
        process.StandardInput.Close();
        var output = Task.WhenAll(PassOnAsync(process.StandardOutput), PassOnAsync(process.StandardError));
        using var end = new TimeLimit(RunTimeout, time, stop);
        try
        {
            await process.WaitForExitAsync(end.Token);
        }
        catch (OperationCanceledException)
        {
            process.Kill(entireProcessTree: true);
            stop.ThrowIfCancellationRequested();
            return $"The command for {nodes} nodes timed out, and was killed after {RunTimeout.TotalMinutes} minutes: {command} {nodes}";
        }

        // A background process of the command may keep the output open, so wait only briefly for the end of the output.
        await output.WaitAsync(TimeSpan.FromSeconds(1), time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return process.ExitCode == 0
            ? null
            : $"The command for {nodes} nodes exited with code {process.ExitCode}: {command} {nodes}";
    }

    private async Task PassOnAsync(StreamReader from)
    {
        while (await from.ReadLineAsync(CancellationToken.None) is { } line)
        {
            await say.WriteLineAsync(line);
        }
    }
}
