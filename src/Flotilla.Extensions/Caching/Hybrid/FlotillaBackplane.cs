using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Tells FusionCache of changed entries, by one watch of its records. The write of a record is its own announcement, so none can get
/// lost between the two. An entry that skips the shared cache is announced by a short-lived record under <c>news/</c>.
/// </summary>
internal sealed partial class FlotillaBackplane : IFusionCacheBackplane, IDisposable
{
    private const string Sender = "flotilla";

    private static readonly TimeSpan NewsLife = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan SweepPause = TimeSpan.FromMilliseconds(50);

    private readonly IFlotillaDatabase _database;
    private readonly ILogger _logger;
    private readonly TimeProvider _time;
    private readonly CancellationTokenSource _closed = new();
    private readonly FlotillaBytes _id = Guid.NewGuid().ToString("N");
    private readonly string _news;
    private Action<BackplaneMessage> _tell = static _ => { };
    private volatile bool _isInUse;
    private volatile bool _areClearsUnknown;

    public FlotillaBackplane(IFlotillaDatabase database, string prefix, MemoryCache memory, ILogger logger)
    {
        (_database, _time, _logger) = (database, database.Clock(), logger);
        Copies = new LocalCopies(() => (long)_time.GetElapsedTime(0).TotalMilliseconds, memory, Expire);
        (Entries, _news) = ($"{prefix}{FusionCacheOptions.DistributedCacheWireFormatVersion}/", $"{prefix}news/");
        Watch = new EndlessWatch(database, prefix, Take, DoubtAll, () => logger);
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

    /// <summary>Cancelled when the cache is disposed of.</summary>
    public CancellationToken Closed => _closed.Token;

    /// <summary>Whether this is the key of a tag.</summary>
    public bool IsTag(string key) => Tags?.IsTag(key) == true;

    /// <inheritdoc/>
    public async ValueTask SubscribeAsync(BackplaneSubscriptionOptions options)
    {
        _tell = options.IncomingMessageHandler!;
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
    public ValueTask PublishAsync(BackplaneMessage message, FusionCacheEntryOptions options, CancellationToken token = default) =>
        new(!options.SkipDistributedCacheWrite || message.CacheKey is not { } key ? Task.CompletedTask
            : IsTag(key) ? AnnounceAsync(key, token)
            : Outage.WriteAsync(key, value: null, life: null, () => AnnounceAsync(key, Closed)).WaitAsync(token));

    /// <summary>Removes an entry. Others may have copies of one that has no record, so that can be announced.</summary>
    public async Task DeleteAsync(string key, bool announces, CancellationToken cancel)
    {
        if (!await _database.DeleteAsync(Entries + key, cancel) && announces)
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
        _closed.Cancel();
        Watch.Dispose();
        Copies.Dispose();
    }

    /// <summary>Makes the other processes drop their copies of an entry whose record has not changed.</summary>
    private async Task AnnounceAsync(string key, CancellationToken cancel) =>
        await _database.PutAsync(_news + key, _id, NewsLife, cancel);

    private void Take(FlotillaChange change)
    {
        var record = change.Key.ToString();
        if (record.StartsWith(Entries, StringComparison.Ordinal) && Copies.Heard(record[Entries.Length..], change.Digest))
        {
            Drop(record[Entries.Length..]);
        }
        else if (record.StartsWith(_news, StringComparison.Ordinal) && change.Digest is { } by && by != ValueDigest.Of(_id.Memory.Span))
        {
            Drop(record[_news.Length..]);
        }
    }

    // As a removal, whatever has happened: FusionCache ignores other messages if the copy is newer by the machines' clocks.
    private void Drop(string key)
    {
        if (key.Length > 0)
        {
            _tell(BackplaneMessage.CreateForEntryRemove(Sender, key, _time.GetUtcNow().UtcTicks));
        }

        if (Tags?.IsClear(key) == true)
        {
            _areClearsUnknown = true;
        }
    }

    // Fail-safe can still use an expired copy. But from that of a tag, FusionCache would write the old time back.
    private void Expire(string key)
    {
        if (key.Length == 0 || IsTag(key))
        {
            Copies.Remove(key);
            Drop(key);
        }
        else if (Copies.TryGetValue(key, out var copy) && copy?.GetType().Assembly == typeof(FusionCache).Assembly)
        {
            _tell(BackplaneMessage.CreateForEntryExpire(Sender, key, long.MaxValue));
        }
    }

    private void DoubtAll()
    {
        if (_isInUse && !_closed.IsCancellationRequested)
        {
            Copies.DoubtAll();
            _areClearsUnknown = true;
        }
    }

    private Task SweepAsync() => RepeatAsync(() =>
    {
        Copies.Sweep();
        return Task.CompletedTask;
    });

    private Task FollowClearsAsync() => RepeatAsync(async () =>
    {
        if (_areClearsUnknown && Tags is { } tags)
        {
            _areClearsUnknown = false;
            try
            {
                await tags.TellClearsAsync(Sender, _tell, _closed.Token);
            }
            catch (Exception)
            {
                // FusionCache has logged it.
                _areClearsUnknown = true;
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
}
