using Flotilla.Backup.Rebuild;
using Flotilla.Contracts;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>Keeps Flotilla equal to Redis from the opening of the feeds until the verdict or the next <see cref="Gap"/>.</summary>
/// <remarks>
/// <list type="number">
/// <item>The feeds are open before anything is read. So each key is either reported, or has the same value during the whole session.</item>
/// <item>The comparison finds every key of the second kind that differs. It writes nothing, but adds the key to the pending changes.</item>
/// <item>A worker takes a key before it reads it. So after any change that it may have read only in part, the key is copied again.</item>
/// <item>Only one worker has a key at a time, and no write is under way when it lets go. So no older value replaces a newer one.</item>
/// <item>The exception is an attempt that got no answer. The final check copies its key again, once no node can apply it any more.</item>
/// <item>Therefore both sides are equal if the comparison is complete, no key is pending, and Redis has had no write since the last key
/// was added. The exception is the consumer groups of streams, which the final check compares.</item>
/// </list>
/// </remarks>
internal sealed class FollowSession
{
    private const int PollsPerSlotCheck = 20;
    private readonly SessionState _session;
    private readonly SourceFeeds _feeds;
    private readonly TargetCheck _target;

    // All background tasks. If one fails, the session ends.
    private readonly List<Task> _tasks = [];
    private long _polls;

    private FollowSession(SessionState session, SourceFeeds feeds, TargetCheck target)
    {
        _session = session;
        _feeds = feeds;
        _target = target;
    }

    private CopyRetries Retries => _session.Retries;

    /// <summary>Follows until Ctrl-C, and returns the verdict. When it returns or throws, no write to Flotilla is under way.</summary>
    /// <exception cref="CopyException">There was a gap, or a failure that ends the command.</exception>
    public static async Task<CopyReport> RunAsync(
        SourceFeeds feeds, TargetCheck target, FollowOptions options, FollowProgress progress, CancellationToken stop)
    {
        using var end = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var session = new FollowSession(new SessionState(feeds.Url, options, progress, options.RetriesUntil(end.Token)), feeds, target);
        try
        {
            return await session.FinishAsync(await session.FollowAsync());
        }
        finally
        {
            await end.CancelAsync();
            await Task.WhenAll(session._tasks).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // Returns after Ctrl-C, as soon as the comparison is complete.
    private async Task<Comparison> FollowAsync()
    {
        var comparing = Task.Run(CompareAsync, CancellationToken.None);
        _tasks.Add(comparing);
        _tasks.Add(Task.Run(() => ChangeApplier.RunAsync(_session, KeyQueue.Ordinary), CancellationToken.None));
        _tasks.Add(Task.Run(() => ChangeApplier.RunAsync(_session, KeyQueue.Large), CancellationToken.None));
        var line = new LagLine(_session.Options.Shell, _session.Pending, _feeds);
        var ctrlC = _session.Options.Shell.Stop;
        var hasCaughtUp = false;
        while (true)
        {
            // Read before the poll, so that the last poll has all changes that were made before Ctrl-C.
            var isLastPoll = ctrlC.IsCancellationRequested && comparing.IsCompletedSuccessfully;
            var changed = await PollAsync();
            changed.ForEach(_session.Pending.Add);
            line.Count(changed.Count);
            if (isLastPoll)
            {
                return (await comparing).Comparison;
            }

            // Until the comparison is complete, it shows its own progress.
            if (comparing.IsCompletedSuccessfully && !ctrlC.IsCancellationRequested)
            {
                var (comparison, endedAtMs) = await comparing;
                if (!hasCaughtUp && (_session.Pending.FindOldestMs() ?? long.MaxValue) > endedAtMs)
                {
                    hasCaughtUp = true;
                    AnnounceCaughtUp(comparison);
                }

                line.Show();
            }

            await _session.PauseAsync();
        }
    }

    private async Task<(Comparison Comparison, long EndedAtMs)> CompareAsync()
    {
        var options = _session.Options;
        using var source = _session.NewSource();
        await source.OpenAsync();

        // The comparison checks that its source keeps the same links, so it must not be connected to further databases.
        foreach (var database in (await source.NonEmptyDatabasesAsync()).Intersect(source.Databases))
        {
            _session.Progress.Databases.Add(database);
        }

        var comparison = new Comparison(source, options.ReaderOf(source), options.Client, Retries, options.ToleranceMs)
        {
            Repairs = _session,
        };
        await comparison.RunAsync(deletesExtra: false);
        _session.Progress.Compared = comparison.Compared;
        return (comparison, Retries.Time.MonotonicMs());
    }

    // Names the problems now, so that the operator learns of them before the writers are stopped.
    private void AnnounceCaughtUp(Comparison comparison)
    {
        var problems = new Findings();
        _session.Notes.ReportTo(problems, problems);
        foreach (var (reason, keys, examples) in (Finding[])[.. comparison.Differences.All, .. comparison.NotCopied.All, .. problems.All])
        {
            Retries.Say($"warning: {keys:N0} keys will not be equal: {reason}: \"{string.Join("\" \"", examples)}\"");
        }

        _session.Progress.HasCaughtUp = true;
        Retries.Say("caught up. To switch over, stop all writers of Redis, and then press Ctrl-C");
    }

    private async Task<List<byte[]>> PollAsync()
    {
        var changed = await _feeds.PollAsync();
        _polls++;
        if (_polls % PollsPerSlotCheck == 0)
        {
            await _feeds.CheckSlotsAsync();
        }

        foreach (var ended in _tasks.Where(static task => task.IsCompleted))
        {
            await ended; // Throws if the task has failed.
        }

        return changed;
    }

    private async Task<CopyReport> FinishAsync(Comparison comparison)
    {
        try
        {
            using var source = _session.NewSource();
            await source.OpenAsync();
            if ((await FindObstacleAsync(new WriteDetector(_session, _feeds, source)) ?? await _target.FindAsyncShardAsync()) is { } reason)
            {
                return _session.Progress.Inconclusive(reason);
            }

            var notCopied = new Findings();
            await source.CountAsync(notCopied);
            await _target.ReportEvictionsAsync(source, notCopied);
            _session.Notes.ReportTo(comparison.Differences, notCopied);
            return _session.Progress.Conclusive(comparison.Differences.All, notCopied.All);
        }
        catch (CopyException gap) when (gap.IsRecoverable)
        {
            return _session.Progress.Inconclusive($"changes may have been missed during the final check: {gap.Message}");
        }
    }

    // Watches Redis while the last changes are applied. Returns why both sides may differ; null if they don't.
    private async Task<string?> FindObstacleAsync(WriteDetector detector)
    {
        var finishing = Task.Run(ApplyLastChangesAsync, CancellationToken.None);
        _tasks.Add(finishing);
        bool isLastPoll;
        do
        {
            await Task.WhenAny(finishing, _session.PauseAsync());
            isLastPoll = finishing.IsCompleted;
            if (await detector.FindWriteAsync(await PollAsync()) is { } write)
            {
                return write;
            }
        }
        while (!isLastPoll);

        await _feeds.CheckSlotsAsync();
        return await finishing ?? await detector.FindDeletionAsync();
    }

    // Returns why that has failed, or null.
    private async Task<string?> ApplyLastChangesAsync()
    {
        var quietPeriod = Task.Delay(_session.Options.QuietPeriod, Retries.Time, Retries.Stop);
        using var source = _session.NewSource();
        await source.OpenAsync();
        await DrainAsync();
        (await GroupComparison.FindDifferingAsync(_session, source)).ForEach(_session.Pending.Add);
        await DrainAsync();
        while (_session.Progress.TakeInDoubt() is [_, ..] keys)
        {
            if (await _target.FindHungNodeAsync() is { } hungNode)
            {
                return hungNode;
            }

            keys.ForEach(_session.Pending.Add);
            await DrainAsync();
        }

        // If consumer groups differ again after they were repaired, a consumer is still at work.
        await quietPeriod;
        return await GroupComparison.FindDifferingAsync(_session, source) is [_, ..] streams ? WriteDetector.Written(streams) : null;
    }

    private async Task DrainAsync()
    {
        while (_session.Pending.Count > 0)
        {
            await _session.PauseAsync();
        }
    }
}
