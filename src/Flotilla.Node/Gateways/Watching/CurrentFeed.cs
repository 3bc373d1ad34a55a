using Flotilla.Node.Cluster;
using Flotilla.Shards.State.Watching;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// The one <see cref="EventFeed"/> of a process. It starts when a watch needs it, is replaced if it has ended, and stops with the last
/// watch. So a process without watches reads no events. Thread-safe.
/// </summary>
/// <param name="cluster">The shards.</param>
/// <param name="sources">Asks their replicas.</param>
/// <param name="starts">Finds the present end of the events, where a new feed starts.</param>
/// <param name="maxQueuedBytes">The memory for events that wait for watches.</param>
/// <param name="log">Gets internal errors.</param>
internal sealed class CurrentFeed(ClusterState cluster, IWatchSources sources, WatchStarts starts, long maxQueuedBytes, ILogger log)
{
    private readonly Lock _gate = new();
    private int _users;
    private Attempt? _latest;

    /// <inheritdoc cref="EventFeed.Backlog"/>
    public (long Bytes, TimeSpan Age) Backlog => Running?.Backlog ?? default;

    private EventFeed? Running => Volatile.Read(ref _latest)?.Starting is { IsCompletedSuccessfully: true } done ? done.Result : null;

    /// <summary>Keeps the feed running until <see cref="RemoveUserAsync"/>. Call it before any other method.</summary>
    public void AddUser()
    {
        lock (_gate)
        {
            _users++;
        }
    }

    /// <summary>Stops the feed if this was its last user.</summary>
    public async ValueTask RemoveUserAsync()
    {
        Attempt? unused = null;
        lock (_gate)
        {
            if (--_users == 0)
            {
                unused = _latest;
                _latest = null;
            }
        }

        await StopAsync(unused);
    }

    /// <summary>Subscribes to the feed. Null if no feed is running.</summary>
    public FeedSubscription? TrySubscribe(EventFilter filter) => Running?.Subscribe(filter);

    /// <summary>Starts a feed in the background, unless one is running or starting.</summary>
    public void EnsureStarted()
    {
        lock (_gate)
        {
            if (_latest is { Starting.IsCompleted: false } || Running is { HasEnded: false })
            {
                return;
            }

            var previous = _latest;
            var cancellation = new CancellationTokenSource();
            _latest = new Attempt(Machine.Current.Pool.Run(() => StartAsync(previous, cancellation.Token)), cancellation);
        }
    }

    private static async Task StopAsync(Attempt? attempt)
    {
        if (attempt is null)
        {
            return;
        }

        await Machine.Current.CancelAsync(attempt.Cancellation);
        if (await attempt.Starting is { } feed)
        {
            await feed.DisposeAsync();
        }

        attempt.Cancellation.Dispose();
    }

    private async Task<EventFeed?> StartAsync(Attempt? previous, CancellationToken cancellation)
    {
        await StopAsync(previous);
        try
        {
            var start = await starts.FindEndAsync(cancellation);
            return start.Position is { } now ? new EventFeed(cluster, sources, now, maxQueuedBytes, log) : null;
        }
        catch (OperationCanceledException)
        {
            return null;
        }
        catch (Exception e)
        {
            log.WatchBroke(default, e);
            return null;
        }
    }

    /// <summary>An attempt to start a feed. Its result is null if a shard has not said where its events end.</summary>
    private sealed record Attempt(Task<EventFeed?> Starting, CancellationTokenSource Cancellation);
}
