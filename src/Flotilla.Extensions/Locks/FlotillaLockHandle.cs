using Flotilla.Client;
using Medallion.Threading;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Locks;

/// <summary>A lock that this process holds. It renews its lease until it is disposed of, which releases it. Thread-safe.</summary>
/// <remarks>
/// <list type="number">
/// <item>A lock is two records of one slot. The lease has a time to live. The fence has none, and only acquiring writes it.</item>
/// <item>Both are written in one atomic batch, which requires that there is no lease. Its version is the fencing token.</item>
/// <item>So the fence has this token until the lock is released or acquired again. A batch that checks it takes effect before any later
/// holder begins, however long this process was paused.</item>
/// <item>The holder counts the lease from before it sent the write, and gives up a tenth early. So it stops before the cluster ends the
/// lease, unless the cluster's clock jumps ahead.</item>
/// </list>
/// </remarks>
public sealed partial class FlotillaLockHandle : IDistributedSynchronizationHandle
{
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(100);

    private readonly LockStore _store;
    private readonly Seat _seat;
    private readonly FlotillaBytes _holder;
    private readonly CancellationTokenSource _lost;
    private readonly CancellationTokenSource _released = new();
    private long _renewedAt;
    private int _isDisposed;

    internal FlotillaLockHandle(LockStore store, Seat seat, FlotillaBytes holder, RecordVersion token, long sentAt)
    {
        (_store, _seat, _holder, FencingToken) = (store, seat, holder, token);
        _lost = new CancellationTokenSource(Timeout.InfiniteTimeSpan, store.Time);
        Renewed(sentAt);
        Detached.Start(RenewAsync);
    }

    /// <summary>Higher than the token of every earlier holder of this lock. Renewal does not change it.</summary>
    public RecordVersion FencingToken { get; }

    /// <summary>Cancelled when the lock is lost, or its lease could not be renewed in time. Releasing does not cancel it.</summary>
    public CancellationToken HandleLostToken
    {
        get
        {
            // After a pause of the process, its other threads may run before the timer.
            if (Left <= TimeSpan.Zero && Volatile.Read(ref _isDisposed) == 0)
            {
                _ = _lost.CancelAsync();
            }

            return _lost.Token;
        }
    }

    private TimeSpan Age => _store.Time.GetElapsedTime(Volatile.Read(ref _renewedAt));

    private TimeSpan Left => (0.9 * _store.Lease) - Age;

    /// <summary>
    /// Begins a batch that commits only if nobody has acquired the lock since, and it has not been released. Its keys need the lock's
    /// hash tag: for the locks <c>ann</c> and <c>{ann}orders</c>, keys such as <c>{ann}balance</c>.
    /// </summary>
    /// <exception cref="InvalidOperationException">This is a read lock.</exception>
    public AtomicBatch Fenced() => new AtomicBatch().Check(
        _seat.Fence ?? throw new InvalidOperationException("A read lock has no fence. Acquire the write lock to write."), FencingToken);

    /// <summary>Releases the lock. If the cluster can't be reached, this is logged, and the lock is free when its lease ends.</summary>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isDisposed, 1) == 1)
        {
            return;
        }

        LoseAfter(Timeout.InfiniteTimeSpan);
        await _released.CancelAsync();
        try
        {
            var release = _seat.Fence is { } fence ? Fenced().Delete(fence) : new AtomicBatch();
            await _store.Database.CommitAsync(release.Delete(_seat.Lease), CancellationToken.None);
        }
        catch (Exception failure) when (failure is FlotillaException or ObjectDisposedException)
        {
            LogNotReleased(_store.Logger, _seat.Lease, failure.Message);
        }
    }

    /// <inheritdoc cref="DisposeAsync"/>
    public void Dispose() => Detached.Wait(() => DisposeAsync().AsTask());

    private void Renewed(long sentAt)
    {
        Volatile.Write(ref _renewedAt, sentAt);
        LoseAfter(TimeSpan.FromTicks(Math.Max(0, Left.Ticks)));
    }

#pragma warning disable RS0030 // The source was made with the clock of the store.
    private void LoseAfter(TimeSpan time) => _lost.CancelAfter(time);
#pragma warning restore RS0030

    private async Task RenewAsync()
    {
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(_lost.Token, _released.Token);
        var (version, reason) = (FencingToken, "the cluster did not answer in time, or this process was paused");
        while (!ended.IsCancellationRequested)
        {
            try
            {
                var pause = TimeSpan.FromTicks(Math.Max(RetryPause.Ticks, ((_store.Lease / 3) - Age).Ticks));
                await Task.Delay(pause, _store.Time, ended.Token);
                if (!HandleLostToken.IsCancellationRequested && (version = await RenewAsync(version, ended.Token)) == RecordVersion.None)
                {
                    reason = "its lease has expired or was deleted";
                    break;
                }
            }
            catch (Exception failure)
            {
                reason = failure is OperationCanceledException ? reason : failure.Message;
            }
        }

        if (_released.IsCancellationRequested)
        {
            LoseAfter(Timeout.InfiniteTimeSpan);
            return;
        }

        LogLost(_store.Logger, _seat.Lease, reason);
        await _lost.CancelAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Returns the lease's version; none if it is no longer this holder's.</summary>
    private async Task<RecordVersion> RenewAsync(RecordVersion version, CancellationToken cancel)
    {
        var sentAt = _store.Time.GetTimestamp();
        if (await _store.Database.TryPutAsync(_seat.Lease, _holder, version, _store.Lease, cancel) is { } renewed)
        {
            Renewed(sentAt);
            return renewed;
        }

        // An earlier renewal whose outcome was unknown may have taken effect.
        return await _store.Database.GetAsync(_seat.Lease, cancel) is { } lease && lease.Value == _holder ? lease.Version : default;
    }

    [LoggerMessage(30, LogLevel.Warning, "The lock {Key} is lost: {Reason}. If this repeats, choose a longer lease.")]
    private static partial void LogLost(ILogger logger, string key, string reason);

    [LoggerMessage(31, LogLevel.Warning, "The lock {Key} was not released. It is free when its lease ends: {Reason}")]
    private static partial void LogNotReleased(ILogger logger, string key, string reason);
}
