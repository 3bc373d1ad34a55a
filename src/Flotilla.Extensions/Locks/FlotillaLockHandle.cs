using Flotilla.Client;
using Medallion.Threading;

namespace Flotilla.Extensions.Locks;

/// <summary>
/// A lock that this process holds. Its lease is renewed until it is disposed of or collected as garbage, which releases it. Thread-safe.
/// </summary>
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
public sealed class FlotillaLockHandle : IDistributedSynchronizationHandle
{
    private readonly Lease _lease;

    internal FlotillaLockHandle(LockStore store, Seat seat, FlotillaBytes holder, RecordVersion token, long sentAt) =>
        _lease = new Lease(store, seat, holder, token, sentAt, new WeakReference(this));

    /// <summary>Higher than the token of every earlier holder of this lock. Renewal does not change it.</summary>
    public RecordVersion FencingToken => _lease.FencingToken;

    /// <summary>Cancelled when the lock is lost, or its lease could not be renewed in time. Releasing does not cancel it.</summary>
    public CancellationToken HandleLostToken => _lease.Lost;

    /// <summary>The check that fails once this holder has lost the lock.</summary>
    internal AtomicStep.Check FenceCheck => _lease.Fence;

    /// <summary>
    /// Begins a batch that commits only if nobody has acquired the lock since, and it has not been released. It may name any keys.
    /// </summary>
    /// <exception cref="InvalidOperationException">This is a read lock.</exception>
    public AtomicBatch Fenced() => new([_lease.Fence]);

    /// <summary>
    /// Makes a transaction commit only if nobody has acquired the lock since, and it has not been released. Otherwise <c>TransactAsync</c>
    /// throws a <see cref="FlotillaException"/> with the code <c>version_mismatch</c>. Call it in the transaction's function.
    /// </summary>
    /// <exception cref="InvalidOperationException">This is a read lock.</exception>
    public void Fence(FlotillaTransaction transaction)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        transaction.Check(_lease.Fence.Key, FencingToken);
    }

    /// <summary>Releases the lock. If the cluster can't be reached, this is logged, and the lock is free when its lease ends.</summary>
    public ValueTask DisposeAsync() => _lease.DisposeAsync();

    /// <inheritdoc cref="DisposeAsync"/>
    public void Dispose() => Detached.Wait(() => DisposeAsync().AsTask());
}
