using Flotilla.Backup;
using Flotilla.Backup.Rebuild;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>What the write counters of the masters say about a period.</summary>
internal enum WriteActivity
{
    /// <summary>The counters are missing, or a snapshot has reset one.</summary>
    Unknown,

    /// <summary>No client has changed any key.</summary>
    None,

    /// <summary>A client has changed a key, which may be one that the copy does not cover.</summary>
    Some,
}

/// <summary>The change feeds of all masters of a Redis. One caller at a time.</summary>
internal sealed class SourceFeeds : IDisposable
{
    private readonly List<ChangeFeed> _feeds = [];
    private readonly RedisSource _source;

    // Some servers always report 0 writes. So the counters are trusted only after one has had another value.
    private bool _countsWrites;

    private SourceFeeds(RedisUrl url, RedisSource source)
    {
        Url = url;
        _source = source;
    }

    /// <summary>The server that was asked for the masters.</summary>
    public RedisUrl Url { get; }

    /// <summary>Knows which databases and keys are copied. Its links belong to the feeds.</summary>
    public RedisSource Source => _source;

    /// <summary>The feed of each master.</summary>
    public IReadOnlyList<ChangeFeed> Feeds => _feeds;

    /// <summary>The run IDs of the masters.</summary>
    public IReadOnlySet<string> RunIds => _feeds.Select(static feed => feed.Master.RunId).ToHashSet(StringComparer.Ordinal);

    /// <summary>The state of each master at the last poll.</summary>
    public ServerState[] States => [.. _feeds.Select(static feed => feed.State)];

    /// <summary>Whether <c>SWAPDB</c> would be noticed. A Redis Cluster does not have that command.</summary>
    public bool NoticesSwaps => _source.IsCluster || _feeds[0].State.CountsCommands;

    /// <summary>Finds the masters, and subscribes to their changes.</summary>
    public static async Task<SourceFeeds> OpenAsync(RedisUrl url, FollowOptions options, CancellationToken stop)
    {
        // Give up on a silent server early, because it may have been replaced by another master.
        var retries = new CopyRetries(options.Shell, options.RedisTimeout) { Stop = stop, Time = options.Time };
        var feeds = new SourceFeeds(url, options.NewSource(url, retries));
        try
        {
            await feeds._source.OpenAsync();
            foreach (var master in feeds._source.Servers)
            {
                feeds._feeds.Add(new ChangeFeed(master, feeds._source.Match));
                await feeds._feeds[^1].OpenAsync(options.RedisTimeout, retries);
            }

            await feeds.PollAsync();
            return feeds;
        }
        catch
        {
            feeds.Dispose();
            throw;
        }
    }

    /// <summary>Returns the keys that have changed since the last poll.</summary>
    /// <exception cref="CopyException">There was a <see cref="Gap"/>.</exception>
    public async Task<List<byte[]>> PollAsync()
    {
        var changed = await Task.WhenAll(_feeds.Select(static feed => feed.PollAsync()));
        _countsWrites |= _feeds.Exists(static feed => feed.State.Writes > 0);
        return [.. changed.SelectMany(static keys => keys)];
    }

    /// <summary>Throws a <see cref="Gap"/> if slots have moved, possibly to a master that has no feed.</summary>
    public async Task CheckSlotsAsync()
    {
        try
        {
            await _source.CheckLayoutAsync();
        }
        catch (CopyException problem) when (problem.Kind == FailureKind.Unavailable)
        {
            throw Gap.Because(problem.Message);
        }
    }

    /// <summary>The present state of each master. It counts every change that a poll has returned.</summary>
    public Task<ServerState[]> ReadStatesAsync() => Task.WhenAll(_feeds.Select(static feed => feed.ReadStateAsync()));

    /// <summary>Whether clients have written between two states of the masters.</summary>
    public WriteActivity WritesBetween(ServerState[] earlier, ServerState[] later)
    {
        var masters = earlier.Zip(later, static (then, now) => (IsReset: now.LastSave != then.LastSave, Writes: now.Writes - then.Writes))
            .ToList();
        if (masters.Exists(static master => master.Writes > 0))
        {
            return WriteActivity.Some;
        }

        var isUnchanged = masters.TrueForAll(static master => master is { IsReset: false, Writes: 0 });
        return _countsWrites && isUnchanged ? WriteActivity.None : WriteActivity.Unknown;
    }

    /// <summary>
    /// Throws unless each earlier master still runs, or its replica has taken over. A master that has restarted may have lost keys, and
    /// following it would delete their only remaining copies. It may have a new address.
    /// </summary>
    public void ThrowIfRestartedSince(SourceFeeds earlier)
    {
        foreach (var then in earlier._feeds.Where(then => !_feeds.Exists(now => Continues(now, then))))
        {
            var what = _feeds.Exists(now => now.Master.Address == then.Master.Address) ? "has restarted" : "has restarted or was removed";
            throw new CopyException($"Redis at {then.Master.Address} {what}", FailureKind.Unavailable) { IsRestart = true };
        }

        static bool Continues(ChangeFeed now, ChangeFeed then) =>
            now.Master.RunId == then.Master.RunId || (then.State.ReplicationId is { } history && history == now.State.FormerReplicationId);
    }

    /// <summary>Closes all connections. The last states remain readable.</summary>
    public void Dispose()
    {
        _feeds.ForEach(static feed => feed.Dispose());
        _source.Dispose();
    }
}
