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
    private const int LongestLimit = 200;

    private static readonly TimeSpan ShownFor = TimeSpan.FromMinutes(5);
    private static readonly byte[] Stopped = Encoding.ASCII.GetBytes($"-{ScriptRun.Stopped}");

    private readonly Lock _gate = new();
    private readonly List<Recent> _recent = []; // The newest is the last.
    private readonly Dictionary<(string Script, string Kind), long> _counts = new() { [("", "size")] = 0 };

    /// <summary>The refusals by the SHA-1 of their script, and by the kind of their limit: time, memory or size.</summary>
    public KeyValuePair<(string Script, string Kind), long>[] Counts
    {
        get
        {
            lock (_gate)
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
        var isRefused = !command.IsValue && reply is [(byte)'-', ..]
            && (command.Data.IsScript ? reply.StartsWith(Stopped) : reply.IndexOf("; nothing was written"u8) > 0);
        return isRefused ? Encoding.UTF8.GetString(reply[1..^2]) : null;
    }

    /// <summary>
    /// The part of a limit's error that names the limit. Its length is bounded, because a script can return any error text.
    /// </summary>
    public static string LimitOf(string error)
    {
        var limit = error.StartsWith(ScriptRun.Stopped, StringComparison.Ordinal) ? error[ScriptRun.Stopped.Length..]
            : error.StartsWith(RedisErrors.Discarded, StringComparison.Ordinal) ? error[RedisErrors.Discarded.Length..]
            : error[(error.IndexOf(' ', StringComparison.Ordinal) + 1)..];
        return string.Concat(limit.Take(LongestLimit).Select(static one => one is >= ' ' and <= '~' ? one : '?'));
    }

    /// <summary>Counts a refusal.</summary>
    public void Add(SlowRequest refused)
    {
        var limit = refused.Limit!;
        var kind = limit.Contains("ran longer", StringComparison.Ordinal) ? "time"
            : limit.Contains("memory", StringComparison.Ordinal) ? "memory"
            : "size";
        var what = refused.Script is { } sha ? $"script {sha}" : refused.Command.ToUpperInvariant();
        lock (_gate)
        {
            var counted = (refused.Script ?? "", kind);
            if (_counts.Count >= MaxCountedScripts && !_counts.ContainsKey(counted))
            {
                counted = ("", kind); // Each script is a series in the metrics, so further scripts are counted without their SHA-1.
            }

            _counts[counted] = _counts.GetValueOrDefault(counted) + 1;

            // Replace the earlier entry for the same command, and continue its count if it is still shown.
            var before = _recent.Find(one => one.What == what);
            _recent.RemoveAll(one => one == before);
            _recent.Add(new Recent(what, limit, (before is { IsShown: true } ? before.Times : 0) + 1, Machine.Current.GetTimestamp()));
            _recent.RemoveRange(0, Math.Max(0, _recent.Count - MaxShown));
        }
    }

    /// <summary>A warning for each of the most recent refusals.</summary>
    /// <param name="node">The name of this node.</param>
    public StatusProblem[] ProblemsOf(string node)
    {
        lock (_gate)
        {
            return [.. _recent.Where(static one => one.IsShown).Select(one => new StatusProblem(
                StatusProblem.Warning,
                $"node {node} has refused {one.What} {(one.Times == 1 ? "once" : $"{one.Times} times")} because of a limit, "
                    + $"and the application may not have noticed: {one.Limit.TrimEnd('.')}. "
                    + $"The last refusal was at {one.LastUtc:HH:mm:ss} UTC, and this warning ends {ShownFor.TotalMinutes} minutes later",
                ShellLine.Flotilla("slowlog"))
            { Kind = StatusKinds.LimitExceeded, Node = node })];
        }
    }

    private sealed record Recent(string What, string Limit, long Times, long LastAt)
    {
        public DateTimeOffset LastUtc { get; } = Machine.Current.GetUtcNow();

        public bool IsShown => Machine.Current.GetElapsedTime(LastAt) < ShownFor;
    }
}
