using Flotilla.Client;
using Medallion.Threading;

namespace Flotilla.Extensions.Locks;

/// <summary>
/// A distributed lock that this process holds. Its lease is renewed in the background. Dispose of the handle to release the lock. Keep a
/// reference to the handle, because garbage collection releases the lock too. Thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A lock consists of two records in one slot: a lease, which has a time to live, and a fence, which does not expire.</item>
/// <item>Acquiring the lock writes both records in one atomic batch, on condition that no lease exists. The version of that write is
/// the fencing token. Renewals do not write the fence.</item>
/// <item>The fence therefore has this version until the lock is released or acquired again. A batch that checks the fence can only take
/// effect before the next holder acquires the lock, however long this process was paused.</item>
/// <item>The holder measures the lease from before it sent the write, and treats the lock as lost when a tenth of the lease is left.
/// So it stops before the cluster expires the lease, unless the cluster's clock jumps ahead.</item>
/// </list>
/// </remarks>
public sealed class FlotillaLockHandle : IDistributedSynchronizationHandle
{
    private readonly Lease _lease;

    internal FlotillaLockHandle(LockStore store, Seat seat, FlotillaBytes holder, RecordVersion token, long sentAt) =>
        _lease = new Lease(store, seat, holder, token, sentAt, new WeakReference(this));

    /// <summary>
    /// Gets the fencing token, which is higher than the token of every earlier holder of this lock. Renewals do not change it.
    /// </summary>
    public RecordVersion FencingToken => _lease.FencingToken;

    /// <summary>
    /// Gets a token that is cancelled when the lock is lost, or when its lease cannot be renewed in time. Releasing the lock does not
    /// cancel the token.
    /// </summary>
    public CancellationToken HandleLostToken => _lease.Lost;

    /// <summary>The check that fails once this holder has lost the lock.</summary>
    internal AtomicStep.Check FenceCheck => _lease.Fence;

    /// <summary>
    /// Creates an atomic batch that commits only if this lock has been neither released nor acquired by another holder. Add your writes to
    /// the batch; their keys can be in any shards.
    /// </summary>
    /// <exception cref="InvalidOperationException">The handle is a read lock, which has no fence.</exception>
    public AtomicBatch Fenced() => new([_lease.Fence]);

    /// <summary>
    /// Makes a transaction commit only if this lock has been neither released nor acquired by another holder. Otherwise
    /// <c>TransactAsync</c> throws a <see cref="FlotillaException"/> with the code <c>version_mismatch</c>. Call this method inside the
    /// transaction's function.
    /// </summary>
    /// <exception cref="InvalidOperationException">The handle is a read lock, which has no fence.</exception>
    public void Fence(FlotillaTransaction transaction)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        transaction.Check(_lease.Fence.Key, FencingToken);
    }

    /// <summary>
    /// Releases the lock. If the cluster is unreachable, the method logs a warning instead of throwing, and the lock becomes free when its
    /// lease expires.
    /// </summary>
    public ValueTask DisposeAsync() => _lease.DisposeAsync();

    /// <inheritdoc cref="DisposeAsync"/>
    public void Dispose() => Detached.Wait(() => DisposeAsync().AsTask());
}
