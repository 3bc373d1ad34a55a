using System.Text;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;

namespace Flotilla.Server.Redis.Statistics;

/// <summary>
/// Records the commands, scripts and transactions that were refused because of a limit, so that <c>status</c> and the metrics show them.
/// Libraries often swallow such an error, and a job queue's backlog then never shrinks. Thread-safe.
/// </summary>
internal sealed class LimitRefusals
{
    private const int MaxShown = 3;
    private const int MaxCountedScripts = 32;
    private const int MaxLimitChars = 200;

    private static readonly TimeSpan ShownFor = TimeSpan.FromMinutes(5);
    private static readonly byte[] ScriptStoppedPrefix = Encoding.ASCII.GetBytes($"-{ScriptRun.Stopped}");

    private readonly Lock _lock = new();
    private readonly List<RecentRefusal> _recent = []; // The newest is the last.

    // One counter exists from the start, so that the metric is exported before the first refusal.
    private readonly Dictionary<(string Script, string Kind), long> _counts = new() { [("", "size")] = 0 };

    /// <summary>The refusals by the SHA-1 of their script, and by the kind of their limit: time, memory or size.</summary>
    public KeyValuePair<(string Script, string Kind), long>[] Counts
    {
        get
        {
            lock (_lock)
            {
                return [.. _counts];
            }
        }
    }

    /// <summary>The error of a command that a limit has refused; null for another command.</summary>
    public static string? ErrorOf(in QueuedCommand command)
    {
        if (command.Error is { } error)
        {
            return command.IsBeyondLimit ? error : null;
        }

        // A replica reports a limit in an ordinary error reply, which has the form "-text\r\n".
        var reply = command.Reply.Span;
        if (command.IsValue || reply is not [(byte)'-', ..])
        {
            return null;
        }

        var isRefused = command.Data.IsScript ? reply.StartsWith(ScriptStoppedPrefix) : reply.IndexOf("; nothing was written"u8) > 0;
        return isRefused ? Encoding.UTF8.GetString(reply[1..^2]) : null;
    }

    /// <summary>
    /// The part of a limit's error that names the limit. Its length is bounded, because a script can return any error text.
    /// </summary>
    public static string LimitOf(string error) =>
        string.Concat(WithoutPrefix(error).Take(MaxLimitChars).Select(static c => c is >= ' ' and <= '~' ? c : '?'));

    /// <summary>Counts a refusal.</summary>
    public void Add(SlowRequest refused)
    {
        var limit = refused.Limit!;
        var kind = KindOf(limit);
        var what = refused.Script is { } sha ? $"script {sha}" : refused.Command.ToUpperInvariant();
        lock (_lock)
        {
            var counterKey = (refused.Script ?? "", kind);
            if (_counts.Count >= MaxCountedScripts && !_counts.ContainsKey(counterKey))
            {
                counterKey = ("", kind); // Each script is a series in the metrics, so further scripts are counted without their SHA-1.
            }

            _counts[counterKey] = _counts.GetValueOrDefault(counterKey) + 1;

            // Replace the earlier entry for the same command, and continue its count if it is still shown.
            var before = _recent.Find(entry => entry.What == what);
            _recent.RemoveAll(entry => entry == before);
            var earlierTimes = before is { IsShown: true } ? before.Times : 0;
            _recent.Add(new RecentRefusal(what, limit, earlierTimes + 1, Machine.Current.GetTimestamp()));
            _recent.RemoveRange(0, Math.Max(0, _recent.Count - MaxShown));
        }
    }

    /// <summary>A warning for each of the most recent refusals.</summary>
    /// <param name="node">The name of this node.</param>
    public StatusProblem[] ProblemsOf(string node)
    {
        lock (_lock)
        {
            return [.. _recent.Where(static entry => entry.IsShown).Select(entry => new StatusProblem(
                StatusProblem.Warning,
                $"node {node} has refused {entry.What} {(entry.Times == 1 ? "once" : $"{entry.Times} times")} because of a limit, "
                    + $"and the application may not have noticed: {entry.Limit.TrimEnd('.')}. "
                    + $"The last refusal was at {entry.LastUtc:HH:mm:ss} UTC, and this warning ends {ShownFor.TotalMinutes} minutes later",
                ShellLine.Flotilla("slowlog"))
            { Kind = StatusKinds.LimitExceeded, Node = node })];
        }
    }

    // Removes the fixed beginning of the error of a script or a transaction. From any other error, removes the code, its first word.
    private static string WithoutPrefix(string error)
    {
        if (error.StartsWith(ScriptRun.Stopped, StringComparison.Ordinal))
        {
            return error[ScriptRun.Stopped.Length..];
        }

        if (error.StartsWith(RedisErrors.Discarded, StringComparison.Ordinal))
        {
            return error[RedisErrors.Discarded.Length..];
        }

        return error[(error.IndexOf(' ', StringComparison.Ordinal) + 1)..];
    }

    private static string KindOf(string limit)
    {
        if (limit.Contains("ran longer", StringComparison.Ordinal))
        {
            return "time";
        }

        return limit.Contains("memory", StringComparison.Ordinal) ? "memory" : "size";
    }

    private sealed record RecentRefusal(string What, string Limit, long Times, long LastAt)
    {
        public DateTimeOffset LastUtc { get; } = Machine.Current.GetUtcNow();

        public bool IsShown => Machine.Current.GetElapsedTime(LastAt) < ShownFor;
    }
}
