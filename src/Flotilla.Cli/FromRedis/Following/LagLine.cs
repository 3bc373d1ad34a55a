using System.Globalization;
using Flotilla.Contracts;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>Shows how far Flotilla is behind Redis: in one line on a terminal, and otherwise in a new line now and then.</summary>
/// <param name="shell">Its standard error gets the line.</param>
/// <param name="pending">The changes that are not applied yet.</param>
/// <param name="feeds">Tell whether Redis is being written.</param>
internal sealed class LagLine(Shell shell, PendingChanges pending, SourceFeeds feeds)
{
    private const string EraseLine = "\r\u001b[K";
    private readonly int _intervalMs = shell.ErrIsTerminal ? 500 : 3000;
    private long _shownAtMs = shell.Time.MonotonicMs();
    private long _writtenAtMs = shell.Time.MonotonicMs();
    private ServerState[] _states = feeds.States;
    private long _changes;

    /// <summary>Takes the number of changes that a poll has reported.</summary>
    public void Count(int changes)
    {
        _changes += changes;
        if (feeds.WritesBetween(_states, feeds.States) != WriteActivity.None)
        {
            _writtenAtMs = shell.Time.MonotonicMs();
            _states = feeds.States;
        }
    }

    /// <summary>Shows the line, unless it was shown a moment ago.</summary>
    public void Show()
    {
        var nowMs = shell.Time.MonotonicMs();
        if (nowMs - _shownAtMs < _intervalMs)
        {
            return;
        }

        var lagSeconds = (nowMs - (pending.FindOldestMs() ?? nowMs)) / 1000.0;
        var rate = _changes * 1000 / (nowMs - _shownAtMs);
        var idleSeconds = (nowMs - _writtenAtMs) / 1000;
        var idle = idleSeconds > 0 ? $", no writes for {idleSeconds} s" : "";
        var waiting = Findings.ShowCount(pending.Count);
        var text = string.Create(
            CultureInfo.InvariantCulture, $"following: lag {lagSeconds:0.0} s, {waiting} waiting, {rate:N0} changes/s{idle}");
        shell.Err.Write(shell.ErrIsTerminal ? $"{EraseLine}{text}" : $"{text}{shell.Err.NewLine}");
        shell.Err.Flush();
        _shownAtMs = nowMs;
        _changes = 0;
    }
}
