using Flotilla.Node;
using Flotilla.Shards.State.Watching;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Redis.Tracking;

/// <summary>
/// Watches all keys for the <see cref="Tracker"/>, and opens a new watch whenever the last one has failed. Thread-safe.
/// <para>A watch that delivers no events may be reading from a replica behind a network partition. So the feed keeps confirming the watch:
/// it asks with linearizable reads where the events of all shards end, and checks that the watch reaches that point.</para>
/// <para>Reads can also work in a shard that can't write. Its records then expire without events, so the watch counts as failed.</para>
/// </summary>
internal sealed partial class TrackingFeed : IAsyncDisposable
{
    /// <summary>The watch counts as failed if it may lack events that are this old. The flush must then be sent by 3 s.</summary>
    private const int MaxUnconfirmedMs = 2500;

    private const int RepeatFlushMs = 1000;
    private const int ConfirmIntervalMs = 500;
    private const int ReopenPauseMs = 250;
    private const int MaxEventsBetweenChecks = 1000;

    private static readonly TimeSpan CheckInterval = TimeSpan.FromMilliseconds(100);
    private static readonly WatchRequest AllKeys = new(new EventFilter { MaxValueBytes = 0 }, From: null) { IgnoresLimit = true };

    private readonly CancellationTokenSource _stop = new();
    private readonly IWatches _watches;
    private readonly Tracker _tracker;
    private readonly ILogger _log;
    private readonly Task _running;
    private volatile TaskCompletionSource<WatchOutcome> _opening = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile bool _isComplete;

    /// <summary>Starts to open the watch.</summary>
    public TrackingFeed(IWatches watches, Tracker tracker, ILogger log)
    {
        _watches = watches;
        _tracker = tracker;
        _log = log;
        _running = Waits.All(Machine.Current.Pool.Run(RunAsync), Machine.Current.Pool.Run(RepeatFlushesAsync));
    }

    /// <summary>Whether each write from now on is certain to cause an event, or else a flush of all caches.</summary>
    public bool IsComplete => _isComplete;

    /// <summary>The outcome of the next attempt to open the watch. Already complete while the watch is open.</summary>
    public Task<WatchOutcome> Opening => _opening.Task;

    /// <summary>Closes the watch. Call it once.</summary>
    public async ValueTask DisposeAsync()
    {
        await Machine.Current.CancelAsync(_stop);
        await _running;
        _stop.Dispose();
    }

    [LoggerMessage(1037, LogLevel.Error,
        "Internal error in CLIENT TRACKING. The clients of this node can't cache until all of them have disconnected. Please report it.")]
    private static partial void FeedFailed(ILogger logger, Exception exception);

    private async Task RunAsync()
    {
        try
        {
            while (true)
            {
                var opening = await _watches.OpenAsync(AllKeys, _stop.Token);
                if (opening.Stream is { Overdue: [] } stream)
                {
                    await FollowAsync(stream);
                }
                else
                {
                    await (opening.Stream?.DisposeAsync() ?? default);
                    var failed = _opening;
                    _opening = new(TaskCreationOptions.RunContinuationsAsynchronously);
                    failed.SetResult(opening.Stream is null ? opening.Outcome : WatchOutcome.NoQuorum);
                }

                await Machine.Current.Delay(ReopenPauseMs, _stop.Token);
            }
        }
        catch (OperationCanceledException)
        {
            // The feed was disposed of.
        }
        catch (Exception e)
        {
            FeedFailed(_log, e);
        }
        finally
        {
            _opening.TrySetResult(WatchOutcome.NoQuorum);
        }
    }

    // This runs beside RunAsync, because an attempt to open the watch can take many seconds.
    private async Task RepeatFlushesAsync()
    {
        while (!_stop.IsCancellationRequested)
        {
            await Machine.Current.Delay(RepeatFlushMs, _stop.Token).Quietly();
            if (!_isComplete)
            {
                _tracker.RepeatFlush(this);
            }

            _tracker.FlushAgain();
        }
    }

    private async Task FollowAsync(IWatchStream stream)
    {
        // Clients may have cached values while no watch was open, for example those that they wrote themselves.
        _isComplete = true;
        _tracker.FlushAll(this);
        _opening.SetResult(WatchOutcome.Open);
        try
        {
            await DeliverWhileConfirmedAsync(stream);
        }
        finally
        {
            _opening = new(TaskCreationOptions.RunContinuationsAsynchronously);
            _isComplete = false;
            _tracker.FlushAll(this);
            await stream.DisposeAsync();
        }
    }

    private async Task DeliverWhileConfirmedAsync(IWatchStream stream)
    {
        var confirmedAtMs = Machine.Current.NowMs; // All writes before this time have been delivered, or came before the watch.
        var requestedAtMs = confirmedAtMs;
        Task<WatchMark?>? request = null;
        while (stream is { End: WatchEnd.None, Overdue: [] } && Machine.Current.NowMs - confirmedAtMs < MaxUnconfirmedMs)
        {
            _stop.Token.ThrowIfCancellationRequested();
            if (request is null && Machine.Current.NowMs - requestedAtMs >= ConfirmIntervalMs)
            {
                requestedAtMs = Machine.Current.NowMs;
                request = _watches.FindEndAsync(_stop.Token).AsTask();
            }

            await stream.WaitAsync(CheckInterval, _stop.Token);
            for (var i = 0; i < MaxEventsBetweenChecks && stream.TryTake() is { } change; i++)
            {
                _tracker.Invalidate(this, change);
            }

            if (request is not { IsCompleted: true })
            {
                continue;
            }

            if (await request is not { } end)
            {
                request = null; // A shard has not answered, so ask again.
            }
            else if (stream.HasReached(end))
            {
                confirmedAtMs = requestedAtMs;
                request = null;
            }
        }
    }
}
