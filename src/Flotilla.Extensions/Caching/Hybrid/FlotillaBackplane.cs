using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// The backplane of a FusionCache: the channel that tells each process when its local (in-memory) copy of an entry is outdated. It is one
/// watch of the cache's records. So writing a record also notifies the others, and no notification can get lost after a write. An entry
/// that skips the shared cache has no record, and is announced by a short-lived record under <c>news/</c>.
/// <para>A copy can be expired or dropped. FusionCache's fail-safe may still serve an expired copy if no fresh value can be computed, but
/// never a dropped one.</para>
/// </summary>
/// <remarks>
/// FusionCache deletes the record for both <c>Remove</c> and <c>Expire</c>, and says only afterwards which it was. So:
/// <list type="number">
/// <item>A deletion or an announcement expires the copies at once. Only fail-safe can still use them.</item>
/// <item>The reason follows as a short-lived record. One under <c>removed/</c> drops the copies; one under <c>expired/</c> keeps
/// them.</item>
/// <item>If no reason follows, the copies are dropped: it was a deletion by hand, or the reason was lost.</item>
/// </list>
/// </remarks>
internal sealed partial class FlotillaBackplane : IFusionCacheBackplane, IDisposable
{
    private const string Sender = "flotilla";

    private static readonly TimeSpan AnnouncementLife = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan SweepPause = TimeSpan.FromMilliseconds(50);

    private readonly IFlotillaDatabase _database;
    private readonly ILogger _logger;
    private readonly TimeProvider _time;
    private readonly CancellationTokenSource _closed = new();
    private readonly FlotillaBytes _processId = Guid.NewGuid().ToString("N"); // The value of this process's announcement records.
    private readonly string _newsPrefix;
    private readonly string _removedPrefix;
    private readonly string _expiredPrefix;
    private readonly UnexplainedDeletions _deletions;
    private Action<BackplaneMessage> _notifyCache = static _ => { };
    private volatile bool _isInUse;
    private volatile bool _mustReadClearTimes; // The times of the last Clear must be read again (see FusionTags).

    public FlotillaBackplane(IFlotillaDatabase database, string prefix, MemoryCache memory, ILogger logger)
    {
        _database = database;
        _time = database.Clock();
        _logger = logger;
        Copies = new LocalCopies(() => (long)_time.GetElapsedTime(0).TotalMilliseconds, memory, Expire);
        Entries = $"{prefix}{FusionCacheOptions.DistributedCacheWireFormatVersion}/";
        _newsPrefix = $"{prefix}news/";
        _removedPrefix = $"{prefix}removed/";
        _expiredPrefix = $"{prefix}expired/";
        _deletions = new UnexplainedDeletions(() => Copies.NowMs);
        Watch = new EndlessWatch(database, prefix, OnChange, DoubtAll, () => logger);
    }

    /// <summary>The prefix of the entries. It names FusionCache's format, so that releases with different ones do not meet.</summary>
    public string Entries { get; }

    /// <summary>This process's copies.</summary>
    public LocalCopies Copies { get; }

    /// <summary>Set once the cache exists.</summary>
    public FusionTags? Tags { get; set; }

    /// <summary>The watch of the records.</summary>
    public EndlessWatch Watch { get; }

    /// <summary>Set before the cache exists.</summary>
    public Outage Outage { get; set; } = null!;

    /// <summary>Takes the key of each entry that another process has written or removed. Set before the cache exists.</summary>
    public Action<string> ChangedElsewhere { get; set; } = null!;

    /// <summary>Cancelled when the cache is disposed of.</summary>
    public CancellationToken Closed => _closed.Token;

    /// <summary>Whether this is the key of an entry in which FusionCache stores when a tag was last invalidated.</summary>
    public bool IsTag(string key) => Tags?.IsTag(key) == true;

    /// <inheritdoc/>
    public async ValueTask SubscribeAsync(BackplaneSubscriptionOptions options)
    {
        _notifyCache = options.IncomingMessageHandler!;
        Watch.Start();
        Detached.Start(SweepAsync);
        Detached.Start(FollowClearsAsync);
        Detached.Start(() => RepeatAsync(Outage.RepeatWritesAsync));

        // Copies that are made before the watch has begun must be dropped when it begins. So the cache waits a little.
        await Watch.Begun.WaitAsync(EndlessWatch.LongestSilence, _time, _closed.Token)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _isInUse = true;
    }

    /// <inheritdoc/>
    public async ValueTask PublishAsync(BackplaneMessage message, FusionCacheEntryOptions options, CancellationToken token = default)
    {
        if (message.CacheKey is not { } key)
        {
            return;
        }

        if (message.Action == BackplaneMessageAction.EntrySet)
        {
            _deletions.NoteWrite(key);
        }

        if (options.SkipDistributedCacheWrite)
        {
            var announced = IsTag(key)
                ? AnnounceAsync(key, token)
                : Outage.WriteAsync(key, value: null, life: null, () => AnnounceAsync(key, Closed));
            await announced.Observed().WaitAsync(token).ConfigureAwait(false);
        }

        if (ReasonPrefixOf(message, options) is not { } reasonPrefix)
        {
            return;
        }

        if (options.AllowBackgroundBackplaneOperations)
        {
            // FusionCache's synchronous methods would block a thread of the pool for it.
            Detached.Start(() => PublishReasonAsync(reasonPrefix + key));
            return;
        }

        await PublishReasonAsync(reasonPrefix + key).WaitAsync(token).ConfigureAwait(false);
    }

    /// <summary>
    /// Deletes an entry's record. If there is none, the watch reports nothing, although other processes may still have copies. With
    /// <paramref name="announces"/>, an announcement then expires those copies.
    /// </summary>
    public async Task DeleteAsync(string key, bool announces, CancellationToken cancel)
    {
        if (await _database.DeleteAsync(Entries + key, cancel))
        {
            _deletions.NoteReason(key); // FusionCache itself has removed or expired the copy of this process.
        }
        else if (announces)
        {
            await AnnounceAsync(key, cancel);
        }
    }

    /// <inheritdoc/>
    public ValueTask UnsubscribeAsync()
    {
        Unsubscribe();
        return ValueTask.CompletedTask;
    }

    /// <inheritdoc/>
    public void Subscribe(BackplaneSubscriptionOptions options) => Detached.Wait(() => SubscribeAsync(options).AsTask());

    /// <inheritdoc/>
    public void Publish(BackplaneMessage message, FusionCacheEntryOptions options, CancellationToken token = default) =>
        Detached.Wait(() => PublishAsync(message, options, token).AsTask());

    /// <inheritdoc/>
    public void Unsubscribe() => Dispose();

    /// <inheritdoc/>
    public void Dispose()
    {
        // An application without a host has no other shutdown, and one with a host may use the cache after it has stopped.
        Outage.Flush();
        _closed.Cancel();
        Watch.Dispose();
        Copies.Dispose();
    }

    /// <summary>Makes the other processes stop using their copies of an entry whose record has not changed.</summary>
    private async Task AnnounceAsync(string key, CancellationToken cancel) =>
        await _database.PutAsync(_newsPrefix + key, _processId, AnnouncementLife, cancel);

    /// <summary>The prefix of the record that says what becomes of the expired copies; null if the message needs none.</summary>
    private string? ReasonPrefixOf(BackplaneMessage message, FusionCacheEntryOptions options) => message.Action switch
    {
        BackplaneMessageAction.EntryRemove => _removedPrefix,
        BackplaneMessageAction.EntryExpire => _expiredPrefix,
        _ => options is { SkipDistributedCacheWrite: true, IsFailSafeEnabled: true } ? _expiredPrefix : null,
    };

    /// <summary>Writes the record of a reason, for as long as the other processes wait for it. Never throws.</summary>
    private async Task PublishReasonAsync(string recordKey)
    {
        using var tooLate = new CancellationTokenSource(TimeSpan.FromMilliseconds(UnexplainedDeletions.WaitMs), _time);
        try
        {
            await _database.PutAsync(recordKey, _processId, AnnouncementLife, tooLate.Token).ConfigureAwait(false);
        }
        catch (Exception failure)
        {
            LogUnexplained(_logger, failure.Message);
        }
    }

    private void OnChange(FlotillaChange change)
    {
        var recordKey = change.Key.ToString();
        if (recordKey.StartsWith(Entries, StringComparison.Ordinal))
        {
            OnEntryChange(recordKey[Entries.Length..], change);
        }
        else if (change.Digest is { } writer && writer != ValueDigest.Of(_processId.Memory.Span))
        {
            // The value of an announcement identifies its writer, and this one comes from another process.
            OnAnnouncement(recordKey);
        }
    }

    private void OnEntryChange(string key, FlotillaChange change)
    {
        var isOutdated = Copies.Heard(key, change.Digest);
        if (change.Kind == FlotillaChangeKind.Put)
        {
            _deletions.NoteWrite(key);
            if (isOutdated)
            {
                ChangedElsewhere(key);
                Drop(key);
            }

            return;
        }

        if (change.Kind == FlotillaChangeKind.Delete)
        {
            _deletions.NoteDeletion(key);
        }

        Expire(key);
    }

    private void OnAnnouncement(string recordKey)
    {
        if (recordKey.StartsWith(_newsPrefix, StringComparison.Ordinal))
        {
            var key = recordKey[_newsPrefix.Length..];
            ChangedElsewhere(key);
            _deletions.NoteDeletion(key);
            Expire(key);
        }
        else if (recordKey.StartsWith(_removedPrefix, StringComparison.Ordinal))
        {
            var key = recordKey[_removedPrefix.Length..];
            ChangedElsewhere(key);
            _deletions.NoteReason(key);
            Drop(key);
        }
        else if (recordKey.StartsWith(_expiredPrefix, StringComparison.Ordinal))
        {
            _deletions.NoteReason(recordKey[_expiredPrefix.Length..]);
        }
    }

    // Drops a copy. The message is a removal even after a put, as FusionCache ignores other messages if its copy has a later timestamp.
    private void Drop(string key)
    {
        if (key.Length > 0)
        {
            _notifyCache(BackplaneMessage.CreateForEntryRemove(Sender, key, _time.GetUtcNow().UtcTicks));
        }

        if (Tags?.IsClear(key) == true)
        {
            _mustReadClearTimes = true;
        }
    }

    // Expires a copy, which fail-safe can still use. A tag's copy is dropped instead, because FusionCache would write its old time back.
    private void Expire(string key)
    {
        if (key.Length == 0 || IsTag(key))
        {
            Copies.Remove(key);
            Drop(key);
        }
        else if (Copies.TryGetValue(key, out var copy) && copy?.GetType().Assembly == typeof(FusionCache).Assembly)
        {
            // The memory cache may be the application's, so only FusionCache's own entries are touched.
            _notifyCache(BackplaneMessage.CreateForEntryExpire(Sender, key, long.MaxValue));
        }
    }

    // The watch may have missed changes, so every local copy may be outdated.
    private void DoubtAll()
    {
        if (_isInUse && !_closed.IsCancellationRequested)
        {
            Copies.DoubtAll();
            _mustReadClearTimes = true;
        }
    }

    private Task SweepAsync() => RepeatAsync(() =>
    {
        Copies.Sweep();
        _deletions.TakeOverdue().ForEach(Drop);
        return Task.CompletedTask;
    });

    // Tells FusionCache when the whole cache was last cleared, whenever that time may have changed.
    private Task FollowClearsAsync() => RepeatAsync(async () =>
    {
        if (_mustReadClearTimes && Tags is { } tags)
        {
            _mustReadClearTimes = false;
            try
            {
                await tags.TellClearsAsync(Sender, _notifyCache, _closed.Token);
            }
            catch (Exception)
            {
                // FusionCache has logged it.
                _mustReadClearTimes = true;
                await Task.Delay(EndlessWatch.LongestSilence, _time, _closed.Token);
            }
        }
    });

    private async Task RepeatAsync(Func<Task> work)
    {
        while (!_closed.IsCancellationRequested)
        {
            try
            {
                await Task.Delay(SweepPause, _time, _closed.Token);
                await work();
            }
            catch (Exception failure)
            {
                if (!_closed.IsCancellationRequested)
                {
                    LogDefect(_logger, failure);
                }
            }
        }
    }

    [LoggerMessage(21, LogLevel.Error, "Internal error in the hybrid cache: local copies may be stale. Please report it with this line.")]
    private static partial void LogDefect(ILogger logger, Exception failure);

    [LoggerMessage(26, LogLevel.Debug, "A deletion's reason was not published, so other processes may drop fail-safe copies: {Reason}")]
    private static partial void LogUnexplained(ILogger logger, string reason);
}
