using System.Diagnostics.Metrics;
using Flotilla.Client;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Locks;

/// <summary>
/// Renews the lease of a distributed lock, a record with a time to live, until the <see cref="FlotillaLockHandle"/> is disposed of or
/// garbage collected. It also tells the holder when the lock is lost, and releases the lock. Thread-safe.
/// </summary>
internal sealed partial class Lease : IAsyncDisposable
{
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan MaxStepTimeout = TimeSpan.FromSeconds(10);

    /// <summary>How long a lease lasts once the process exits. It is not zero, because the holder's threads may still run.</summary>
    private static readonly TimeSpan LeaseAtExit = TimeSpan.FromSeconds(1);

    private static readonly Counter<long> Losses =
        Instruments.Meter.CreateCounter<long>("flotilla.lock.losses", "{lock}", "Locks that were lost before their holder released them.");

    private readonly LockStore _store;
    private readonly Seat _keys;
    private readonly FlotillaBytes _holder;
    private readonly CancellationTokenSource _lost;
    private readonly CancellationTokenSource _released = new();
    private long _renewedAt;
    private int _isDisposed;
    private volatile bool _isAbandoned;

    public Lease(LockStore store, Seat keys, FlotillaBytes holder, RecordVersion token, long sentAt, WeakReference handle)
    {
        _store = store;
        _keys = keys;
        _holder = holder;
        FencingToken = token;
        _lost = new CancellationTokenSource(Timeout.InfiniteTimeSpan, store.Time);
        NoteRenewal(sentAt);
        store.Held.Add(this);
        Detached.Start(() => RenewUntilEndAsync(handle));
    }

    public RecordVersion FencingToken { get; }

    public CancellationToken Lost
    {
        get
        {
            CancelIfRunOut();
            return _lost.Token;
        }
    }

    /// <summary>The check that fails once this holder has lost the lock.</summary>
    public AtomicStep.Check Fence => new(
        _keys.Fence ?? throw new InvalidOperationException("A read lock has no fence. Acquire the write lock to write."), FencingToken);

    /// <summary>Whether half of the lease has passed without a renewal by the thread pool.</summary>
    public bool IsOverdue => Age >= _store.Lease / 2;

    /// <summary>Whether the lease has run out while the lock is still in use, so that the holder must stop.</summary>
    public bool HasRunOut => TimeLeft <= TimeSpan.Zero && Volatile.Read(ref _isDisposed) == 0;

    private TimeSpan Age => _store.Time.GetElapsedTime(Volatile.Read(ref _renewedAt));

    // The holder gives up when a tenth of the lease is left, so that it stops before the cluster expires the lease.
    private TimeSpan TimeLeft => (0.9 * _store.Lease) - Age;

    public async ValueTask DisposeAsync()
    {
        CancelIfRunOut(); // A lease that ran out during a pause of the process counts as lost, even if its holder has not noticed.
        if (Interlocked.Exchange(ref _isDisposed, 1) == 1)
        {
            return;
        }

        SetLossTimer(Timeout.InfiniteTimeSpan);
        _store.Held.Remove(this);
        await _released.CancelAsync();
        try
        {
            // The check of the fence prevents this from deleting the lease of a later holder. A reader's lease has a key of its own.
            var release = _keys.Fence is { } fence ? new AtomicBatch([Fence]).Delete(fence) : new AtomicBatch();
            await _store.Database.CommitAsync(release.Delete(_keys.Lease), CancellationToken.None);
        }
        catch (Exception failure) when (failure is FlotillaException or ObjectDisposedException)
        {
            if (_store.Throttle.Admits(nameof(LogNotReleased)))
            {
                LogNotReleased(_store.Logger, failure.Reason());
                LogKey(_store.Logger, _keys.Lease);
            }
        }
    }

    /// <summary>Tells a holder that has not released the lock that it is lost, and then releases it.</summary>
    public async Task AbandonAsync()
    {
        _isAbandoned = true;
        await _lost.CancelAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await DisposeAsync();
    }

    /// <summary>Cancels <see cref="Lost"/>, and the tokens that are linked to it, on this thread.</summary>
    public void Lose()
    {
        try
        {
            _lost.Cancel();
        }
        catch (AggregateException)
        {
            return; // A callback of the holder has failed, and the other leases still need this thread.
        }
    }

    /// <summary>Renews the lease synchronously, on the calling thread.</summary>
    public void RenewHere()
    {
        var sentAt = _store.Time.GetTimestamp();
        var timeout = _store.Lease / 10 < MaxStepTimeout ? _store.Lease / 10 : MaxStepTimeout;
        var needsRenewal = IsOverdue && !HasRunOut && !_lost.IsCancellationRequested;
        if (needsRenewal && TryRenew(_store.Lease, timeout))
        {
            NoteRenewal(sentAt);
        }
    }

    /// <summary>Makes the lease expire soon. Used at process exit, when the database may already be disposed of.</summary>
    public bool TryEndSoon()
    {
        _isAbandoned = true;
        _ = _lost.CancelAsync();
        return TryRenew(LeaseAtExit, timeout: null);
    }

    // After a pause of the process, other threads may run before the timer has cancelled the token.
    private void CancelIfRunOut()
    {
        if (HasRunOut)
        {
            _ = _lost.CancelAsync();
        }
    }

    private bool TryRenew(TimeSpan life, TimeSpan? timeout)
    {
        try
        {
            return _store.Database is FlotillaDatabase { Client: var client }
                && client.TryRenew(((FlotillaBytes)_keys.Lease).Memory, _holder.Memory, life, timeout ?? client.Options.Timeout);
        }
        catch (Exception failure)
        {
            LogNotRenewed(_store.Logger, failure.Reason()); // Not rethrown, because this thread renews other leases too.
            LogKey(_store.Logger, _keys.Lease);
            return false;
        }
    }

    private void NoteRenewal(long sentAt)
    {
        Volatile.Write(ref _renewedAt, sentAt);
        SetLossTimer(TimeSpan.FromTicks(Math.Max(0, TimeLeft.Ticks)));
        if (Volatile.Read(ref _isDisposed) == 1)
        {
            SetLossTimer(Timeout.InfiniteTimeSpan); // A concurrent release had stopped the timer, which must stay stopped.
        }
    }

#pragma warning disable RS0030 // The source was made with the clock of the store.
    private void SetLossTimer(TimeSpan time) => _lost.CancelAfter(time);
#pragma warning restore RS0030

    private async Task RenewUntilEndAsync(WeakReference handle)
    {
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(_lost.Token, _released.Token);
        var version = FencingToken;
        var reason = "the cluster did not answer in time, or this process was paused";
        while (!ended.IsCancellationRequested)
        {
            try
            {
                var pause = TimeSpan.FromTicks(Math.Max(RetryPause.Ticks, ((_store.Lease / 3) - Age).Ticks));
                await Task.Delay(pause, _store.Time, ended.Token);
                if (!handle.IsAlive)
                {
                    LogForgotten(_store.Logger);
                    LogKey(_store.Logger, _keys.Lease);
                    await AbandonAsync();
                }
                else if (!Lost.IsCancellationRequested)
                {
                    version = await RenewAsync(version, ended.Token);
                    if (version == RecordVersion.None)
                    {
                        reason = "its lease has expired or was deleted";
                        break;
                    }
                }
            }
            catch (ObjectDisposedException)
            {
                reason = "its database was disposed of";
                break;
            }
            catch (Exception failure)
            {
                if (failure is not OperationCanceledException)
                {
                    reason = failure.Reason();
                }
            }
        }

        _store.Held.Remove(this);
        var wasReleasedInTime = _released.IsCancellationRequested && !_lost.IsCancellationRequested;
        if (_isAbandoned || wasReleasedInTime)
        {
            return;
        }

        Losses.Add(1);
        if (_store.Throttle.Admits(nameof(LogLost)))
        {
            LogLost(_store.Logger, reason);
            LogKey(_store.Logger, _keys.Lease);
        }

        await _lost.CancelAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Returns the lease's version; none if it is no longer this holder's.</summary>
    private async Task<RecordVersion> RenewAsync(RecordVersion version, CancellationToken cancel)
    {
        var sentAt = _store.Time.GetTimestamp();
        if (await _store.Database.TryPutAsync(_keys.Lease, _holder, version, _store.Lease, cancel) is { } renewed)
        {
            NoteRenewal(sentAt);
            return renewed;
        }

        // The version has changed. The lease may still be this holder's, if RenewHere or a renewal with an unknown outcome has written it.
        var lease = await _store.Database.GetAsync(_keys.Lease, cancel);
        return lease is not null && lease.Value == _holder ? lease.Version : RecordVersion.None;
    }

    [LoggerMessage(30, LogLevel.Warning, "A lock is lost: {Reason}. If this repeats, choose a longer lease.")]
    private static partial void LogLost(ILogger logger, string reason);

    [LoggerMessage(31, LogLevel.Warning, "A lock was not released. It becomes free when its lease expires: {Reason}")]
    private static partial void LogNotReleased(ILogger logger, string reason);

    [LoggerMessage(33, LogLevel.Warning, "A lock was released: its handle was garbage collected. Keep the handle until Dispose.")]
    private static partial void LogForgotten(ILogger logger);

    [LoggerMessage(34, LogLevel.Warning, "A lock was not renewed: {Reason}")]
    private static partial void LogNotRenewed(ILogger logger, string reason);

    // The name of a lock often holds the ID of a user or an order, so it stays out of the warnings.
    [LoggerMessage(35, LogLevel.Debug, "The last warning was about the lock {Key}.")]
    private static partial void LogKey(ILogger logger, string key);
}
