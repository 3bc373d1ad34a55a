using Flotilla.Backup;
using Flotilla.Backup.Rebuild;
using Flotilla.Client;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// <c>copy-redis --follow</c>: copies all keys once, and then runs a <see cref="FollowSession"/>, and another after each <see cref="Gap"/>.
/// Each session begins by comparing all keys, so the first one also finds what has changed during the copy.
/// </summary>
/// <param name="url">The Redis.</param>
/// <param name="options">The command's flags.</param>
internal sealed class Follower(RedisUrl url, FollowOptions options)
{
    // Limits the wait for the verdict if gaps keep coming, as they do while a writer keeps flushing.
    private const int MaxGapsAfterCtrlC = 3;

    private readonly FollowProgress _progress = new();
    private SourceFeeds? _lastFeeds;
    private bool _hasCopied;

    /// <summary>Whether the command may have written to Flotilla.</summary>
    public bool HasWritten { get; private set; }

    /// <summary>Follows until Ctrl-C, and returns the verdict.</summary>
    /// <exception cref="OperationCanceledException">Ctrl-C came before the command had caught up.</exception>
    /// <exception cref="CopyException">Redis can't be followed, or one side has been unavailable for too long.</exception>
    public async Task<CopyReport> RunAsync()
    {
        using var interrupt = new CancellationTokenSource();
        var retries = options.RetriesUntil(interrupt.Token);
        await using var onCtrlC = options.Shell.Stop.Register(() =>
        {
            if (_progress.HasCaughtUp)
            {
                retries.Say("making the final check. Another Ctrl-C exits without a verdict");
            }
            else
            {
                interrupt.Cancel();
            }
        });
        var targetAtStart = await CheckBothSidesAsync(retries);
        var gapsAfterCtrlC = 0;
        while (true)
        {
            try
            {
                if (!_hasCopied)
                {
                    await CopyAsync(retries);
                }

                using var feeds = await ReconnectAsync(retries);
                return await FollowSession.RunAsync(feeds, targetAtStart, options, _progress, retries.Stop);
            }
            catch (CopyException gap) when (gap.IsRecoverable)
            {
                gapsAfterCtrlC += options.Shell.Stop.IsCancellationRequested ? 1 : 0;
                if (gapsAfterCtrlC > MaxGapsAfterCtrlC)
                {
                    return _progress.Inconclusive($"changes may have been missed: {gap.Message}");
                }

                var remedy = _hasCopied ? "Changes may have been missed, so all keys are compared again" : "The copy starts over";
                retries.Say($"{gap.Message}. {remedy}");
                await Task.Delay(SessionState.PollInterval, retries.Time, retries.Stop);
            }
        }
    }

    // Refuses before anything is written. Returns Flotilla's state.
    private async Task<TargetState> CheckBothSidesAsync(CopyRetries retries)
    {
        // Such a node may hold a write of an earlier run, whose key this run does not know.
        if (await new HungNodes(options.Client, retries).FindAsync() is { } hungNode)
        {
            throw new CopyException($"{hungNode}. Nothing was written");
        }

        using (_lastFeeds = await SourceFeeds.OpenAsync(url, options, retries.Stop))
        {
            if (!_lastFeeds.NoticesSwaps)
            {
                retries.Say("warning: Redis does not answer INFO commandstats, so SWAPDB can't be noticed. Make sure that nobody runs it");
            }
        }

        using var source = options.NewSource(url, retries);
        await source.OpenAsync();
        var target = await TargetState.ReadAsync(options.Client, source, retries);
        if (target.AsyncShard is { } asyncShard)
        {
            throw new CopyException($"{asyncShard}. Nothing was written. Switch to the mode raft until the migration is over");
        }

        // Databases that are empty in Redis count too, because they may get keys later.
        if (!options.MayOverwrite && await ExistingRecords.FindAsync(source, source.Databases, options.Client, retries) is { } existing)
        {
            throw new CopyException(
                $"this cluster holds records, such as {Findings.Show(existing)}. Nothing was written. "
                + "--force --delete-extra replaces them by the keys of Redis. To keep them, copy one database or use --match");
        }

        foreach (var warning in await MissingFeatures.FindWarningsAsync(source, hasEvictingQuota: target.Caches.Count > 0))
        {
            retries.Say($"warning: {warning}");
        }

        return target;
    }

    private async Task CopyAsync(CopyRetries retries)
    {
        // Nobody polls the feeds during the copy. They are closed, because Redis would otherwise buffer their messages.
        (await ReconnectAsync(retries)).Dispose();
        using var source = options.NewSource(_lastFeeds!.Url, retries);
        await source.OpenAsync();
        var reader = options.ReaderOf(source);
        var writer = new KeyWriter(source, reader, options.Client, retries) { OnInDoubt = _progress.AddInDoubt };
        var total = source.MatchesAll ? await source.CountAsync() : 0;
        var keysRead = 0L;
        var started = retries.Time.GetTimestamp();
        HasWritten = true;

        // The comparison finds the keys that are skipped here.
        await retries.ShowAsync(
            "copying", total, () => Interlocked.Read(ref keysRead),
            () => writer.WriteAsync(ReadAsync(), static (_, error) => KeyNotes.IsAboutOneKey(error)));
        _hasCopied = true;
        _progress.Count(writer.Stored, deleted: 0);
        var seconds = retries.Time.GetElapsedTime(started).TotalSeconds;
        await options.Shell.Err.WriteLineAsync($"copied {Findings.ShowCount(writer.Stored)} in {seconds:0.0} s");

        async IAsyncEnumerable<KeyGroup> ReadAsync()
        {
            await foreach (var (master, keys, _) in source.ScanAsync(new ScanPosition()))
            {
                await foreach (var group in reader.ReadAsync(master, keys))
                {
                    _progress.Databases.Add(master.Database);
                    yield return new KeyGroup(master, group);
                    Interlocked.Add(ref keysRead, group.Count);
                }
            }
        }
    }

    // Waits for the end of a failover or of resharding. In a Redis Cluster, any former master can name the present ones.
    private async Task<SourceFeeds> ReconnectAsync(CopyRetries retries)
    {
        var earlier = _lastFeeds!;
        RedisUrl[] servers = [url, .. earlier.Feeds.Select(static feed => feed.Master.Url)];
        var attempts = 0;
        var feeds = await retries.RepeatAsync<SourceFeeds?>(async () =>
        {
            var server = servers[attempts % servers.Length];
            attempts++;
            try
            {
                return (await SourceFeeds.OpenAsync(server, options, retries.Stop), CallOutcome.Ok, null);
            }
            catch (CopyException problem) when (problem.IsRecoverable || problem.Kind == FailureKind.Unavailable)
            {
                return (null, CallOutcome.Unavailable, new CallError("unreachable", problem.Message, 0));
            }
        });
        try
        {
            feeds!.ThrowIfRestartedSince(earlier);
        }
        catch (CopyException)
        {
            feeds!.Dispose();
            throw;
        }

        _lastFeeds = feeds;
        return feeds;
    }
}
