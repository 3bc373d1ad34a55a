using Flotilla.Contracts.Http;
using Flotilla.Node.Cluster;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Opens watches, which stream the changes of keys to a client, and limits their number. docs/internals/watches.md describes how the
/// classes of this folder work together.
/// </summary>
internal sealed class Watches : IWatches
{
    /// <summary>The status has a warning once this share of the limit is in use.</summary>
    private const double WarningShare = 0.9;

    private readonly int _maxWatches;
    private readonly WatchStarts _starts;
    private readonly WatchServices _services;
    private readonly FilterAnnouncer _announcer;
    private int _open; // Includes the watches that are being opened.

    /// <summary>Creates the watches of one process.</summary>
    /// <param name="cluster">The shards.</param>
    /// <param name="sources">Asks their replicas.</param>
    /// <param name="limits">The limits of the process.</param>
    /// <param name="timeout">How long opening a watch may take.</param>
    /// <param name="log">Gets internal errors.</param>
    /// <param name="announcer">The announcer that <paramref name="sources"/> uses, if it has one.</param>
    public Watches(
        ClusterState cluster, IWatchSources sources, WatchLimits limits, TimeSpan timeout, ILogger log, FilterAnnouncer? announcer = null)
    {
        _maxWatches = limits.MaxWatches;
        _starts = new WatchStarts(cluster, sources, timeout);
        _announcer = announcer ?? new FilterAnnouncer();
        var feed = new CurrentFeed(cluster, sources, _starts, limits.MaxQueuedBytes, log);
        _services = new WatchServices(cluster, sources, feed, log);
    }

    /// <inheritdoc/>
    public WatchLoad Load
    {
        get
        {
            var (bytes, age) = _services.Feed.Backlog;
            return new WatchLoad(_maxWatches, bytes, age);
        }
    }

    /// <inheritdoc/>
    public async ValueTask<WatchOpening> OpenAsync(WatchRequest request, CancellationToken cancellation)
    {
        if (Interlocked.Increment(ref _open) > _maxWatches && !request.IgnoresLimit)
        {
            Interlocked.Decrement(ref _open);
            var advice = "Try another node, or try again later.";
            return new WatchOpening(WatchOutcome.Overloaded, null, $"This node has reached its limit of {_maxWatches} watches. {advice}");
        }

        // This comes before the requests that find the start, so the filter is announced before the watch is open.
        _announcer.Add(request.Filter);

        // The subscription comes first. Then the present end of the events is not before its start, and a new watch need not catch up.
        _services.Feed.AddUser();
        var subscription = _services.Feed.TrySubscribe(request.Filter);
        Watch? watch = null;
        try
        {
            var start = await _starts.FindAsync(request, cancellation);
            if (start.Position is not { } position)
            {
                return start.Refusal!;
            }

            watch = new Watch(_services, request, WithShardsThatAreGone(position, subscription), subscription, CloseWatchAsync);
            NodeMetrics.Watches.Add(1);
            return new WatchOpening(WatchOutcome.Open, watch, null);
        }
        catch (OperationCanceledException) when (cancellation.IsCancellationRequested)
        {
            return new WatchOpening(WatchOutcome.NoQuorum, null, "This node is stopping. Watch at another one.");
        }
        finally
        {
            if (watch is null)
            {
                subscription?.Dispose();
                await ReleaseAsync();
            }
        }

        ValueTask CloseWatchAsync()
        {
            NodeMetrics.Watches.Add(-1);
            return ReleaseAsync();
        }

        ValueTask ReleaseAsync()
        {
            Interlocked.Decrement(ref _open);
            _announcer.Remove(request.Filter);
            return _services.Feed.RemoveUserAsync();
        }
    }

    /// <inheritdoc/>
    public async ValueTask<WatchMark?> FindEndAsync(CancellationToken cancellation)
    {
        try
        {
            var end = await _starts.FindEndAsync(cancellation);
            return end.Position;
        }
        catch (OperationCanceledException) when (cancellation.IsCancellationRequested)
        {
            return null;
        }
    }

    /// <summary>Warns if the process is near its limit.</summary>
    public IEnumerable<StatusProblem> Problems(ReportingProcess process)
    {
        var open = Math.Min(Volatile.Read(ref _open), _maxWatches);
        if (open >= WarningShare * _maxWatches)
        {
            var text = $"{process} has {open} of at most {_maxWatches} watches: "
                + "raise its memory and ulimit -n, or --max-watches if you have set it, or spread the watches over more nodes or routers";
            yield return new StatusProblem(StatusProblem.Warning, text) { Kind = StatusKinds.NearLimit, Node = process.Id.Value };
        }
    }

    /// <summary>
    /// Marks the shards as over that the feed knew before the start was found, and that the start lacks. They had been retired by then, so
    /// the watch needs none of their events, even if the feed is still reading them.
    /// </summary>
    private static WatchPosition WithShardsThatAreGone(WatchPosition start, FeedSubscription? subscription)
    {
        foreach (var ofFeed in subscription?.Start.Shards ?? [])
        {
            if (!start.Has(ofFeed.Shard))
            {
                start = start.With(ShardPosition.Over(ofFeed.Shard));
            }
        }

        return start;
    }
}
