using System.Globalization;

namespace Flotilla.Cli.Load;

/// <summary>Shows the progress of a long operation: a bar on a terminal, otherwise a line now and then. Thread-safe.</summary>
/// <param name="shell">Its standard error gets the line.</param>
/// <param name="total">The total amount; 0 if it is unknown.</param>
/// <param name="alreadyDone">The part that was done before.</param>
/// <param name="doing">A word for the operation, if it is not obvious.</param>
internal sealed class ProgressLine(Shell shell, long total, long alreadyDone, string doing = "")
{
    private const int BarWidth = 30;
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan PlainInterval = TimeSpan.FromSeconds(3);
    private readonly Lock _gate = new();
    private readonly long _started = shell.Time.GetTimestamp();
    private long _lastPlainLineAt = shell.Time.GetTimestamp();
    private long _lastSampleAt = shell.Time.GetTimestamp();
    private long _lastRecords;
    private double _rate;

    /// <summary>Shows the progress of some work until it ends, and then clears the line. Does not throw what the work throws.</summary>
    /// <param name="work">The work.</param>
    /// <param name="read">Returns the number of records, and the part of the total that is done.</param>
    /// <param name="meanwhile">Called each time that the line was shown.</param>
    public async Task FollowAsync(Task work, Func<(long Records, long Done)> read, Func<Task>? meanwhile = null)
    {
        using var timer = new PeriodicTimer(Interval, shell.Time);
        while (await Task.WhenAny(work, timer.WaitForNextTickAsync(CancellationToken.None).AsTask()) != work)
        {
            var (records, done) = read();
            lock (_gate)
            {
                ShowNow(records, done);
            }

            if (meanwhile is not null)
            {
                await meanwhile();
            }
        }

        lock (_gate)
        {
            ClearNow();
        }
    }

    /// <summary>Prints a message on its own line, without garbling the progress line.</summary>
    public void Say(string message)
    {
        lock (_gate)
        {
            ClearNow();
            shell.Err.WriteLine(message);
        }
    }

    private void ShowNow(long records, long done)
    {
        var now = shell.Time.GetTimestamp();
        var seconds = shell.Time.GetElapsedTime(_lastSampleAt, now).TotalSeconds;
        if (seconds > 0)
        {
            // A moving average over some seconds: readable, but quick enough to show a failover.
            var current = Math.Max(0, records - _lastRecords) / seconds; // The count falls if a backup begins again.
            var weightOfCurrent = Math.Min(1, seconds / 2);
            _rate = _lastRecords == 0 ? current : _rate + ((current - _rate) * weightOfCurrent);
            _lastSampleAt = now;
            _lastRecords = records;
        }

        if (shell.ErrIsTerminal)
        {
            shell.Err.Write($"\r\u001b[K{Text(records, done)}");
            shell.Err.Flush();
        }
        else if (shell.Time.GetElapsedTime(_lastPlainLineAt, now) >= PlainInterval)
        {
            _lastPlainLineAt = now;
            shell.Err.WriteLine(Text(records, done));
        }
    }

    // The escape sequence erases the terminal's current line.
    private void ClearNow()
    {
        if (shell.ErrIsTerminal)
        {
            shell.Err.Write("\r\u001b[K");
        }
    }

    private string Text(long records, long done)
    {
        var rate = string.Create(CultureInfo.InvariantCulture, $"{doing}{records:N0} records  {_rate:N0}/s");
        if (total <= 0)
        {
            return rate;
        }

        var share = Math.Clamp((double)done / total, 0, 1);
        var filled = (int)(share * BarWidth);
        var elapsed = shell.Time.GetElapsedTime(_started);
        var secondsLeft = elapsed.TotalSeconds * (total - done) / Math.Max(1, done - alreadyDone);
        var eta = done > alreadyDone
            ? TimeSpan.FromSeconds(secondsLeft).ToString(@"hh\:mm\:ss", CultureInfo.InvariantCulture)
            : "--:--:--";
        return string.Create(
            CultureInfo.InvariantCulture,
            $"[{new string('#', filled)}{new string('-', BarWidth - filled)}] {share:0%}  {rate}  {eta} left");
    }
}
