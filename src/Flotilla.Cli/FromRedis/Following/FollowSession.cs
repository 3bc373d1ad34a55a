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
/// <item>That argument assumes that the addresses keep leading to the same servers, that Redis reports every change, and that Flotilla
/// keeps what it has acknowledged. So the session monitors the identities of both sides, and ends with a <see cref="ReadBack"/>.</item>
/// </list>
/// </remarks>
internal sealed class FollowSession
{
    private const int PollsPerSlotCheck = 20;
    private static readonly TimeSpan MonitorInterval = TimeSpan.FromSeconds(1);
    private readonly SessionState _session;
    private readonly SourceFeeds _feeds;
    private readonly TargetMonitor _target;

    // All background tasks. If one fails, the session ends.
    private readonly List<Task> _tasks = [];
    private long _polls;

    private FollowSession(SessionState session, TargetMonitor target)
    {
        _session = session;
        _feeds = session.Feeds;
        _target = target;
    }

    private CopyRetries Retries => _session.Retries;

    /// <summary>Follows until Ctrl-C, and returns the verdict. When it returns or throws, no write to Flotilla is under way.</summary>
    /// <exception cref="CopyException">There was a gap, or a failure that ends the command.</exception>
    public static async Task<CopyReport> RunAsync(
        SourceFeeds feeds, TargetState firstTarget, FollowOptions options, FollowProgress progress, CancellationToken stop)
    {
        using var end = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var state = new SessionState(feeds, options, progress, options.RetriesUntil(end.Token));
        var target = await TargetState.ReadAsync(options.Client, feeds.Source, state.Retries);
        target.ThrowIfOtherCluster(firstTarget);
        var session = new FollowSession(state, new TargetMonitor(target, state.Retries));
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
        _tasks.Add(Task.Run(MonitorAsync, CancellationToken.None));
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
        using var source = await _session.OpenSourceAsync();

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

    // Finds a gap early, so that the next session repairs the damage before the operator stops the writers. The final check waits for an
    // answer of each side, so this task need not.
    private async Task MonitorAsync()
    {
        while (true)
        {
            await Task.Delay(MonitorInterval, Retries.Time, Retries.Stop);
            await _session.CheckAddressAsync();
            if ((await TargetState.TryReadAsync(_session.Options.Client, _feeds.Source, Retries.Stop)).Document is { } state)
            {
                _target.Check(state);
            }
        }
    }

    // Names the problems now, so that the operator learns of them before the writers are stopped.
    private void AnnounceCaughtUp(Comparison comparison)
    {
        var problems = new Findings();
        _session.Notes.ReportTo(problems, problems);
        foreach (var (reason, keys, examples) in (Finding[])[.. comparison.Differences.All, .. comparison.NotCopied.All, .. problems.All])
        {
            Retries.Say($"warning: {Findings.ShowCount(keys)} will not be equal: {reason}: \"{string.Join("\" \"", examples)}\"");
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
            using var source = await _session.OpenSourceAsync();
            return await WatchRedisAsync(new WriteDetector(_session, _feeds, source), comparison.Differences);
        }
        catch (CopyException gap) when (gap.IsRecoverable)
        {
            return _session.Progress.Inconclusive($"changes may have been missed during the final check: {gap.Message}");
        }
    }

    // Watches Redis while the last changes are applied and read back. A write explains any difference, so it takes precedence.
    private async Task<CopyReport> WatchRedisAsync(WriteDetector detector, Findings differences)
    {
        var finishing = Task.Run(() => ApplyAndReadBackAsync(differences), CancellationToken.None);
        _tasks.Add(finishing);
        bool isLastPoll;
        do
        {
            await Task.WhenAny(finishing, _session.PauseAsync());
            isLastPoll = finishing.IsCompleted;
            if (await detector.FindWriteAsync(await PollAsync()) is { } write)
            {
                return _session.Progress.Inconclusive(write);
            }
        }
        while (!isLastPoll);

        await _feeds.CheckSlotsAsync();
        var report = await finishing;
        return await detector.FindDeletionAsync() is { } deletion ? _session.Progress.Inconclusive(deletion) : report;
    }

    private async Task<CopyReport> ApplyAndReadBackAsync(Findings differences)
    {
        var quietPeriod = Task.Delay(_session.Options.QuietPeriod, Retries.Time, Retries.Stop);
        using var source = await _session.OpenSourceAsync();
        var groups = new GroupComparison(_session, source);
        await DrainAsync();
        (await groups.FindDifferingAsync()).ForEach(stream => _session.Pending.Add(stream.Key));
        await DrainAsync();
        while (_session.Progress.TakeInDoubt() is [_, ..] keys)
        {
            if (await new HungNodes(_session.Options.Client, Retries).FindAsync() is { } hungNode)
            {
                return _session.Progress.Inconclusive(hungNode);
            }

            keys.ForEach(_session.Pending.Add);
            await DrainAsync();
        }

        // If groups differ again after they were repaired, either a consumer is still at work, or the copy could not reproduce them.
        await quietPeriod;
        var streams = await groups.FindDifferingAsync();
        if (streams.FindAll(static stream => stream.HasChanged) is [_, ..] written)
        {
            return _session.Progress.Inconclusive(WriteDetector.Written(written.ConvertAll(static stream => stream.Key)));
        }

        streams.ForEach(stream => differences.Add("other consumer groups", source.RecordKeyOf(stream.Database, stream.Key)));
        return await ReadBack.RunAsync(_session, _target, differences);
    }

    private async Task DrainAsync()
    {
        while (_session.Pending.Count > 0)
        {
            await _session.PauseAsync();
        }
    }
}
