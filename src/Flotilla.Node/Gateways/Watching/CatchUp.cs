using System.Threading.Channels;
using Flotilla.Contracts;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>The events that a <see cref="CatchUp"/> hands to its watch at a time.</summary>
/// <param name="Events">The events, each with the position after it. There may be none.</param>
/// <param name="Reached">The position after all of them.</param>
internal sealed record CatchUpStep(Queue<(WatchEvent Change, WatchPosition After)> Events, WatchPosition Reached)
{
    /// <summary>Set if the watch has now reached the start of <see cref="CatchUp.Subscription"/>.</summary>
    public bool HasReachedFeed { get; init; }

    /// <summary>Set if no more events can be read.</summary>
    public WatchEnding? Ending { get; init; }
}

/// <summary>
/// Reads the events for one watch that is behind the feed, because it has resumed from a cursor or its client has been slow. This is what
/// etcd calls an unsynced watcher. It subscribes to the feed first, and then reads with an <see cref="EventReader"/> of its own until it
/// has reached the start of that subscription. So the goal stays fixed however many writes follow.
/// <para>A reader costs memory and requests, so only a limited number of watches have one at a time. A turn ends after a few seconds, or
/// as soon as the client stops reading. The watch then keeps only two steps of events.</para>
/// </summary>
internal sealed class CatchUp : IAsyncDisposable
{
    private const int StepBytes = 16 << 10;
    private const int BytesOfAllShards = 128 << 10;

    /// <summary>A replica reports its position only after this time if it has no events for the watch, so it must be short.</summary>
    private const int PollMs = 20;

    /// <summary>Longer than it takes <see cref="WatchSources"/> to conclude that events are gone while a replica is unreachable.</summary>
    private const int TurnMs = 3000;

    private static readonly TimeSpan StalledAfter = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan CheckInterval = TimeSpan.FromMilliseconds(PollMs);

    private readonly Channel<CatchUpStep> _steps = Channel.CreateBounded<CatchUpStep>(1);
    private readonly CancellationTokenSource _stop = new();
    private readonly WatchServices _services;
    private readonly ReadPlan _plan;
    private readonly Action _wake;
    private readonly Task _running;
    private WatchPosition _position; // After the last step that was handed over.

    /// <summary>Starts to read.</summary>
    /// <param name="services">What all watches share.</param>
    /// <param name="request">The watch.</param>
    /// <param name="start">The position of the watch.</param>
    /// <param name="subscription">The subscription to reach; null if the watch has none yet.</param>
    /// <param name="wake">Called when a step is ready.</param>
    public CatchUp(WatchServices services, WatchRequest request, WatchPosition start, FeedSubscription? subscription, Action wake)
    {
        _services = services;
        _plan = PlanOf(request);
        _position = start;
        _wake = wake;
        Subscription = subscription;
        _running = Machine.Current.Pool.Run(RunAsync);
    }

    /// <summary>The subscription with which the watch continues. The watch must dispose of it. Read it only after the last step.</summary>
    public FeedSubscription? Subscription { get; private set; }

    /// <summary>Whether a step is ready.</summary>
    public bool HasStep => _steps.Reader.Count > 0;

    /// <summary>How a watch reads by itself.</summary>
    public static ReadPlan PlanOf(WatchRequest request) => new(request.Filter, PollMs, BytesOfAllShards) { Forward = request.Forward };

    /// <summary>The next step; null if it is not ready.</summary>
    public CatchUpStep? TryTake() => _steps.Reader.TryRead(out var step) ? step : null;

    /// <summary>Stops reading. Call it once.</summary>
    public async ValueTask DisposeAsync()
    {
        await Machine.Current.CancelAsync(_stop);
        await _running;
        _stop.Dispose();
    }

    private async Task RunAsync()
    {
        NodeMetrics.WatchesCatchingUp.Add(1);
        try
        {
            while (!await TryFinishInOneTurnAsync())
            {
                // The next turn subscribes anew, because this subscription's start may name a shard that has vanished since.
                Subscription?.Dispose();
                Subscription = null;
                _ = await _steps.Writer.WaitToWriteAsync(_stop.Token);
            }
        }
        catch (OperationCanceledException)
        {
            // The watch was disposed of.
        }
        catch (Exception e)
        {
            _services.Log.WatchBroke(default, e);
            await _steps.Writer.WriteAsync(new CatchUpStep([], _position) { Ending = WatchEnding.Failed }, _stop.Token).AsTask().Quietly();
            _wake();
        }
        finally
        {
            NodeMetrics.WatchesCatchingUp.Add(-1);
        }
    }

    /// <summary>Waits for a turn, and reads. Returns true after the last step, and false if the turn has ended before that.</summary>
    private async Task<bool> TryFinishInOneTurnAsync()
    {
        using var turn = await _services.ReaderTurns.TakeAsync(_stop.Token);
        await using var reader = new EventReader(_services.Cluster, _services.Sources, _plan, _position, _services.Log);
        var turnEndsAtMs = Machine.Current.NowMs + TurnMs;
        while (Machine.Current.NowMs < turnEndsAtMs && await WaitForRoomAsync())
        {
            var step = ReadStep(reader);
            var isLast = step.HasReachedFeed || step.Ending is not null;
            if (isLast || step.Reached != _position)
            {
                _position = step.Reached;
                _ = _steps.Writer.TryWrite(step);
                _wake();
            }

            if (isLast)
            {
                return true;
            }

            await WaitForEventsAsync(reader);
        }

        return false;
    }

    private CatchUpStep ReadStep(EventReader reader)
    {
        var events = new Queue<(WatchEvent, WatchPosition)>();
        var bytes = 0;
        while (bytes < StepBytes && reader.TryTake(out var change, out _))
        {
            events.Enqueue((WatchEvent.Of(in change, reader.Position.Cursor, isShared: false), reader.Position));
            bytes += change.Cost + reader.Position.Cursor.Length;
        }

        Subscription ??= _services.Feed.TrySubscribe(_plan.Filter);
        if (Subscription is null)
        {
            _services.Feed.EnsureStarted();
        }

        return new CatchUpStep(events, reader.Position)
        {
            HasReachedFeed = Subscription is not null && _services.CanJoin(reader.Position, Subscription),
            Ending = reader.Ending,
        };
    }

    /// <summary>Waits until the watch has taken the last step. False if that takes too long.</summary>
    private async ValueTask<bool> WaitForRoomAsync()
    {
        using var limit = new TimeLimit(StalledAfter, Machine.Current, _stop.Token);
        try
        {
            return await _steps.Writer.WaitToWriteAsync(limit.Token);
        }
        catch (OperationCanceledException) when (!_stop.IsCancellationRequested)
        {
            return false;
        }
    }

    /// <summary>Waits for the reader, but only briefly, because a feed may start or the turn may end meanwhile.</summary>
    private async ValueTask WaitForEventsAsync(EventReader reader)
    {
        using var limit = new TimeLimit(CheckInterval, Machine.Current, _stop.Token);
        try
        {
            await reader.WaitAsync(limit.Token);
        }
        catch (OperationCanceledException) when (!_stop.IsCancellationRequested)
        {
            // The reader has no news.
        }
    }
}
