namespace Flotilla.Cli.FromRedis.Following;

/// <summary>What the tasks of one <see cref="FollowSession"/> share. It also takes the repairs that the comparison finds.</summary>
/// <param name="Url">A server of the Redis.</param>
/// <param name="Options">The command's flags.</param>
/// <param name="Progress">What outlasts the session.</param>
/// <param name="Retries">Retries that stop when the session ends.</param>
internal sealed record SessionState(RedisUrl Url, FollowOptions Options, FollowProgress Progress, CopyRetries Retries) : IRepairs
{
    /// <summary>How often the feeds are polled, and other conditions are checked.</summary>
    public static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(50);

    /// <summary>The keys that must be copied again.</summary>
    public PendingChanges Pending { get; } = new(Retries.Time);

    /// <summary>The keys that the verdict depends on.</summary>
    public KeyNotes Notes { get; } = new();

    /// <summary>Makes a source for one task, because tasks can't share connections. It is not open yet.</summary>
    public RedisSource NewSource() => Options.NewSource(Url, Retries);

    /// <summary>Waits for one <see cref="PollInterval"/>.</summary>
    public Task PauseAsync() => Task.Delay(PollInterval, Retries.Time, Retries.Stop);

    /// <inheritdoc/>
    public bool MayDeleteIn(int database) => Progress.Databases.Contains(database);

    /// <inheritdoc/>
    public void Repair(byte[] key) => Pending.Add(key);

    /// <inheritdoc/>
    public void NoteStream(int database, byte[] key) => Notes.AddStream(database, key);

    /// <inheritdoc/>
    public async Task WaitForCapacityAsync()
    {
        while (Pending.IsCrowded)
        {
            await PauseAsync();
        }
    }
}
