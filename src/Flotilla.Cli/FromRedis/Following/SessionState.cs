namespace Flotilla.Cli.FromRedis.Following;

/// <summary>What the tasks of one <see cref="FollowSession"/> share. It also takes the repairs that the comparison finds.</summary>
/// <param name="Feeds">Report the changes of the Redis.</param>
/// <param name="Options">The command's flags.</param>
/// <param name="Progress">What outlasts the session.</param>
/// <param name="Retries">Retries that stop when the session ends.</param>
internal sealed record SessionState(SourceFeeds Feeds, FollowOptions Options, FollowProgress Progress, CopyRetries Retries) : IRepairs
{
    /// <summary>How often the feeds are polled, and other conditions are checked.</summary>
    public static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(50);

    /// <summary>The keys that must be copied again.</summary>
    public PendingChanges Pending { get; } = new(Retries.Time);

    /// <summary>The keys that the verdict depends on.</summary>
    public KeyNotes Notes { get; } = new();

    /// <summary>
    /// Opens a source for one task, because tasks can't share connections. It is a <see cref="Gap"/> if these connections lead to other
    /// servers than those of the feeds.
    /// </summary>
    public async Task<RedisSource> OpenSourceAsync()
    {
        var source = Options.NewSource(Feeds.Url, Retries);
        source.ExpectedServers = Feeds.RunIds;
        try
        {
            await source.OpenAsync();
            return source;
        }
        catch
        {
            source.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Throws a <see cref="Gap"/> if a new connection reaches another server. After a failover, the old master may keep its connections
    /// and its role, while it gets no more writes.
    /// </summary>
    public async Task CheckAddressAsync()
    {
        // The masters of a Redis Cluster learn of a failover themselves, and its address may lead to any of them.
        using var source = Options.NewSource(Feeds.Url, Retries);
        if (!Feeds.Source.IsCluster && await source.FindRunIdAtUrlAsync() is { } runId && !Feeds.RunIds.Contains(runId))
        {
            throw RedisSource.OtherServer(Feeds.Url.Address);
        }
    }

    /// <summary>Waits for one <see cref="PollInterval"/>.</summary>
    public Task PauseAsync() => Task.Delay(PollInterval, Retries.Time, Retries.Stop);

    /// <inheritdoc/>
    public bool MayDeleteIn(int database) => Progress.Databases.Contains(database);

    /// <inheritdoc/>
    public void Repair(byte[] key) => Pending.Add(key);

    /// <inheritdoc/>
    public void NoteRead(int database, List<SourceKey> keys) => Notes.AddRead(database, keys);

    /// <inheritdoc/>
    public async Task WaitForCapacityAsync()
    {
        while (Pending.IsCrowded)
        {
            await PauseAsync();
        }
    }
}
