using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Cli;

/// <summary>
/// The clock of a tool that works with expiry times or idempotency keys. Its time of day is that of the cluster's shards, by which records
/// expire. It asks the cluster once a second, and counts on with this machine's monotonic clock in between. So it does not matter if this
/// machine's clock is wrong or is set, and the tool follows when the clocks of the cluster are set. Thread-safe.
/// <para>Make it the <see cref="FlotillaClientOptions.TimeProvider"/> of the tool's client, and call <see cref="StartAsync"/> before
/// anything reads the time of day. Timers and timestamps are those of this machine, and work at once.</para>
/// </summary>
/// <param name="options">The cluster, and this machine's clock.</param>
/// <param name="warn">Called if the cluster runs an earlier release that can't tell its time.</param>
internal sealed class ClusterTime(FlotillaClientOptions options, Action<string> warn) : TimeProvider, IAsyncDisposable
{
    /// <summary>How often the cluster is asked.</summary>
    public static readonly TimeSpan RefreshInterval = TimeSpan.FromSeconds(1);

    private const long NotStarted = long.MinValue;

    private readonly TimeProvider _local = options.TimeProvider;
    private readonly FlotillaClient _client = new(options with { DirectRouting = false });
    private readonly CancellationTokenSource _disposed = new();
    private Task _refreshing = Task.CompletedTask;

    // The cluster's time when this machine's monotonic clock was zero.
    private long _originMs = NotStarted;

    // Release 1.10.0 has no route /time, but it tells the time of the shard of any queue, which need not exist.
    private QueueKeys? _queueToAsk;

    /// <inheritdoc/>
    public override long TimestampFrequency => _local.TimestampFrequency;

    /// <inheritdoc/>
    public override TimeZoneInfo LocalTimeZone => _local.LocalTimeZone;

    /// <summary>
    /// Asks the cluster for its time, and follows that time from then on. If the result is a failure, the clock has not started, and the
    /// caller may try again. After a success, further calls only return the time. One caller at a time.
    /// </summary>
    public async ValueTask<DocumentResult<TimeDocument>> StartAsync(CancellationToken stop)
    {
        if (Volatile.Read(ref _originMs) == NotStarted)
        {
            var result = await ReadAsync(stop);
            if (result.Document is not null)
            {
                _refreshing = RefreshAsync();
            }
            else if (_queueToAsk is not null && result.Outcome == CallOutcome.Failed)
            {
                warn("using the clock of this machine, because the cluster can't tell its time: upgrade it to release 1.11.0 or later");
                Volatile.Write(ref _originMs, _local.UtcMs() - _local.MonotonicMs());
            }
            else
            {
                return result;
            }
        }

        return new(CallOutcome.Ok, new TimeDocument(this.UtcMs()), null);
    }

    /// <summary>The time of the cluster's shards. It may be behind by the time that a response takes.</summary>
    /// <exception cref="InvalidOperationException"><see cref="StartAsync"/> has not succeeded yet.</exception>
    public override DateTimeOffset GetUtcNow() => Volatile.Read(ref _originMs) is not NotStarted and var originMs
        ? DateTimeOffset.FromUnixTimeMilliseconds(originMs + _local.MonotonicMs())
        : throw new InvalidOperationException("The cluster has not been asked for its time yet.");

    /// <inheritdoc/>
    public override long GetTimestamp() => _local.GetTimestamp();

    /// <inheritdoc/>
    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
        _local.CreateTimer(callback, state, dueTime, period);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _disposed.CancelAsync();
        await _refreshing;
        _client.Dispose();
        _disposed.Dispose();
    }

    private async Task RefreshAsync()
    {
        using var timer = new PeriodicTimer(RefreshInterval, _local);
        try
        {
            while (await timer.WaitForNextTickAsync(_disposed.Token))
            {
                // While the cluster is unavailable, the monotonic clock counts on. The tool's own requests report the outage.
                _ = await ReadAsync(_disposed.Token);
            }
        }
        catch (OperationCanceledException) when (_disposed.IsCancellationRequested)
        {
            // The tool has ended.
        }
    }

    private async Task<DocumentResult<TimeDocument>> ReadAsync(CancellationToken cancel)
    {
        var requestedAtMs = _local.MonotonicMs();
        var result = await (_queueToAsk is { } queue ? _client.QueueTimeAsync(queue, cancel) : _client.TimeAsync(cancel));
        if (result.Document is { } document)
        {
            Adjust(document.TimeMs, requestedAtMs, receivedAtMs: _local.MonotonicMs());
        }
        else if (_queueToAsk is null && result.Error?.Code is "unknown_route")
        {
            var config = await _client.ConfigAsync(cancel);
            if (config.Document is null)
            {
                return new(config.Outcome, null, config.Error);
            }

            _queueToAsk = ReadableQueue(config.Document);
            return await ReadAsync(cancel);
        }

        return result;
    }

    // A user who may write a prefix may also read it.
    private static QueueKeys ReadableQueue(ConfigDocument config) =>
        new(config.WritablePrefixes?.FirstOrDefault(static prefix => QueueKeys.PrefixRefusal(prefix) is null) ?? "", "time");

    // The shard read its clock between the request and the response, which bounds the origin. The origin changes only as far as these
    // bounds demand, so a slow response does not undo a good estimate. It begins at the lower bound, so that nothing expires early.
    private void Adjust(long timeMs, long requestedAtMs, long receivedAtMs) =>
        Volatile.Write(ref _originMs, Math.Clamp(Volatile.Read(ref _originMs), timeMs - receivedAtMs, timeMs - requestedAtMs));
}
