using System.Buffers;
using System.Collections.Concurrent;
using Flotilla.Client;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Caching;

/// <summary>A distributed cache with one record for each entry. An entry expires with its record. Thread-safe.</summary>
internal sealed partial class FlotillaCache(IFlotillaDatabase database, string prefix, TimeProvider time, ILogger logger)
    : IBufferDistributedCache
{
    /// <summary>Nodes refuse a time to live of more than a century.</summary>
    private const long LongestLifeMs = 3_153_600_000_000;

    // The extensions of sliding expiries that are running or have just ended. Further reads of their keys share them.
    private readonly ConcurrentDictionary<string, Task> _extensions = new(StringComparer.Ordinal);
    private readonly LogThrottle _throttle = new(database.Clock());

    /// <summary>Counts hits and misses; null for the shared level of a hybrid cache, which counts them itself.</summary>
    public CacheMetrics? Metrics { get; init; }

    private long NowMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>The time to live of a record; null if it is too long to matter.</summary>
    public static TimeSpan? Life(double milliseconds) => milliseconds > LongestLifeMs ? null : TimeSpan.FromMilliseconds(milliseconds);

    /// <inheritdoc/>
    public async Task<byte[]?> GetAsync(string key, CancellationToken token = default) => (await ReadAsync(key, token))?.ToArray();

    /// <inheritdoc/>
    public async ValueTask<bool> TryGetAsync(string key, IBufferWriter<byte> destination, CancellationToken token = default)
    {
        var value = await ReadAsync(key, token);
        destination.Write(value.GetValueOrDefault().Memory.Span);
        return value is not null;
    }

    /// <inheritdoc/>
    public Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default) =>
        WriteAsync(key, value, options, token);

    /// <inheritdoc/>
    public ValueTask SetAsync(
        string key, ReadOnlySequence<byte> value, DistributedCacheEntryOptions options, CancellationToken token = default) =>
        new(WriteAsync(key, value.IsSingleSegment ? value.First : value.ToArray(), options, token));

    /// <inheritdoc/>
    public async Task RefreshAsync(string key, CancellationToken token = default)
    {
        var record = await database.GetAsync(KeyOf(key), token);
        if (record is not null && SlidingHeader.Of(record.Value.Memory.Span) is { } header)
        {
            await ExtendAsync(key, record, header).WaitAsync(token);
        }
    }

    /// <inheritdoc/>
    public Task RemoveAsync(string key, CancellationToken token = default) => database.DeleteAsync(KeyOf(key), token).AsTask();

    /// <summary>How long an entry with an absolute expiry lives from now.</summary>
    public TimeSpan? LifeOf(DistributedCacheEntryOptions options) =>
        options.AbsoluteExpirationRelativeToNow ?? (options.AbsoluteExpiration - time.GetUtcNow());

    /// <inheritdoc/>
    public byte[]? Get(string key) => Detached.Wait(() => GetAsync(key));

    /// <inheritdoc/>
    public bool TryGet(string key, IBufferWriter<byte> destination) => Detached.Wait(() => TryGetAsync(key, destination).AsTask());

    /// <inheritdoc/>
    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) => Detached.Wait(() => SetAsync(key, value, options));

    /// <inheritdoc/>
    public void Set(string key, ReadOnlySequence<byte> value, DistributedCacheEntryOptions options) =>
        Detached.Wait(() => SetAsync(key, value, options).AsTask());

    /// <inheritdoc/>
    public void Refresh(string key) => Detached.Wait(() => RefreshAsync(key));

    /// <inheritdoc/>
    public void Remove(string key) => Detached.Wait(() => RemoveAsync(key));

    private string KeyOf(string key) => prefix + (key ?? throw new ArgumentNullException(nameof(key)));

    private async ValueTask<FlotillaBytes?> ReadAsync(string key, CancellationToken cancel)
    {
        var record = await database.GetAsync(KeyOf(key), cancel);
        Metrics?.CountRead(isHit: record is not null);
        if (record is null)
        {
            return null;
        }

        if (SlidingHeader.Of(record.PlainValue().Memory.Span) is not { } header)
        {
            return record.Value;
        }

        // The reader does not wait for the extension, because a node whose memory is full refuses writes but still serves reads.
        _ = ExtendAsync(key, record, header);
        return new FlotillaBytes(record.Value.Memory[SlidingHeader.Size..]);
    }

    private async Task WriteAsync(string key, FlotillaBytes value, DistributedCacheEntryOptions options, CancellationToken cancel)
    {
        ArgumentNullException.ThrowIfNull(options);
        var nowMs = NowMs;
        var endsAtMs = options.AbsoluteExpirationRelativeToNow is { } life
            ? nowMs + (long)Math.Ceiling(life.TotalMilliseconds)
            : options.AbsoluteExpiration?.ToUnixTimeMilliseconds() ?? long.MaxValue;
        var windowMs = (long)Math.Ceiling(options.SlidingExpiration?.TotalMilliseconds ?? 0);
        var header = new SlidingHeader(windowMs, endsAtMs);
        var lifeMs = header.LifeMs(nowMs);
        if (lifeMs <= 0)
        {
            await RemoveAsync(key, cancel);
            return;
        }

        // A value that happens to begin like a header also gets one, so that a reader does not mistake it.
        var needsHeader = header.WindowMs > 0 || value.Memory.Span.StartsWith(SlidingHeader.Mark);
        var stored = needsHeader ? header.Before(value.Memory.Span) : value;
        await database.PutAsync(KeyOf(key), stored, Life(lifeMs), cancel);
    }

    /// <summary>Restarts the sliding expiry of an entry in the background. The task ends when that is stored, and never fails.</summary>
    private Task ExtendAsync(string key, FlotillaRecord record, SlidingHeader header)
    {
        if (header.WindowMs == 0)
        {
            return Task.CompletedTask;
        }

        var stored = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var extension = _extensions.GetOrAdd(key, stored.Task);
        if (extension == stored.Task)
        {
            Detached.Start(async () =>
            {
                var shared = Task.Delay(header.Precision, database.Clock());
                if (await TryExtendAsync(record, header))
                {
                    stored.SetResult();
                    await shared;
                }

                _extensions.TryRemove(key, out _);
                stored.TrySetResult();
            });
        }

        return extension;
    }

    /// <summary>Writes the record with a new time to live, unless it has been changed or deleted since it was read.</summary>
    private async Task<bool> TryExtendAsync(FlotillaRecord record, SlidingHeader header)
    {
        try
        {
            var stored = header.Before(record.Value.Memory.Span[SlidingHeader.Size..]);
            return await database.TryPutAsync(record.Key, stored, record.Version, Life(Math.Max(1, header.LifeMs(NowMs)))) is not null;
        }
        catch (Exception failure)
        {
            if (_throttle.Admits(failure))
            {
                LogNotExtended(logger, failure.Reason());
            }

            return false;
        }
    }

    [LoggerMessage(20, LogLevel.Warning, "The sliding expiration of a cache entry was not extended. The next read retries: {Reason}")]
    private static partial void LogNotExtended(ILogger logger, string reason);
}
