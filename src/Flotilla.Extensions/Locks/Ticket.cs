using System.Security.Cryptography;
using Flotilla.Client;

namespace Flotilla.Extensions.Locks;

/// <summary>
/// The kind of access that a caller waits for, and whose tickets it must let go first (see <see cref="Ticket"/>). The prefix <c>wait-r</c>
/// matches the tickets of both readers and writers, so a writer waits for both, and a reader only for writers.
/// </summary>
/// <param name="Kind">The kind of lock, as metrics name it.</param>
/// <param name="Tickets">The name prefix of this caller's tickets.</param>
/// <param name="Rivals">The name prefix of the tickets that this caller must not overtake.</param>
internal sealed record Claim(string Kind, string Tickets, string Rivals)
{
    public static Claim Lock { get; } = new("lock", "wait-l", "wait-l");

    public static Claim Seat { get; } = new("semaphore", "wait-s", "wait-s");

    public static Claim Write { get; } = new("write", "wait-rw", "wait-r");

    public static Claim Read { get; } = new("read", "wait-rr", "wait-rw");

    /// <summary>
    /// Whether a record in the lock's folder can block a caller. All records can, except the tickets of waiters that are not its rivals.
    /// </summary>
    public static bool MayHinder(Claim? claim, string part) =>
        !part.StartsWith("wait-", StringComparison.Ordinal)
        || (claim is not null && part.StartsWith(claim.Rivals, StringComparison.Ordinal));
}

/// <summary>
/// Makes a distributed lock fair, as in a ticket lock. A waiter draws a place in the order of arrival, and publishes it in a short-lived
/// record, its ticket, so that waiters in other processes do not overtake it. The ticket is stored in the lock's folder, the key prefix
/// that all records of one lock share. Only the first waiter of this process writes it, so the class is for one caller at a time.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A place is the version of a write to the lock's slot. So places have the order of arrival, whatever the clocks show.</item>
/// <item>Nobody tries to take a lock while a rival's ticket has an earlier place.</item>
/// <item>A ticket that gets another place also gets another key, because only the deletion of a record wakes the other waiters.</item>
/// <item>Tickets decide only the order, never who holds the lock. So they can expire quickly: a waiter that was paused writes its ticket
/// again, with the same place.</item>
/// <item>A second record, <c>wait-n-ID</c>, names the process of the ticket with that ID, for the web console. It is written and deleted
/// together with the ticket. The name can't be in the ticket, because earlier releases ignore a ticket that has more than a place.</item>
/// </list>
/// </remarks>
internal sealed class Ticket(LockStore store, string folder, Claim claim)
{
    private static readonly TimeSpan MaxLeaveTime = TimeSpan.FromSeconds(1);

    private string? _id;
    private RecordVersion _place;
    private long _writtenAt;
    private Task _writing = Task.CompletedTask;

    /// <summary>The time until the ticket must be renewed.</summary>
    public TimeSpan UntilRenewal => TimeSpan.FromTicks(Math.Max(0, ((store.TicketLife / 3) - store.Time.GetElapsedTime(_writtenAt)).Ticks));

    private string? Key => _id is null ? null : KeyOf(_id);

    /// <summary>
    /// Returns a place after all earlier ones: the version of a commit that writes a record and deletes it again. Thread-safe.
    /// </summary>
    public async Task<RecordVersion> DrawAsync(CancellationToken cancel) =>
        (await store.Database.CommitAsync(new AtomicBatch().Put(folder + "place", "").Delete(folder + "place"), cancel)).Version;

    /// <summary>
    /// Whether no rival has an earlier place. A caller without a place passes null, and is first only if no rival waits at all.
    /// </summary>
    public async Task<bool> IsFirstAsync(RecordVersion? place, CancellationToken cancel)
    {
        return !await store.Database.ScanAsync(folder + claim.Rivals, cancel).AnyAsync(IsAhead, cancel);

        bool IsAhead(FlotillaRecord ticket)
        {
            var isOwn = ticket.Key.ToString() == Key;
            if (isOwn || !RecordVersion.TryParse(ticket.Value.ToString(), out var rivalPlace))
            {
                return false;
            }

            return place is null || rivalPlace < place.Value;
        }
    }

    /// <summary>
    /// Writes the ticket if its place has changed or a renewal is due. Cancellation ends only the wait. The write continues, and the next
    /// write or the deletion waits for it, so that they cannot be reordered.
    /// </summary>
    public async Task ShowAsync(RecordVersion place, CancellationToken cancel)
    {
        await _writing.WaitAsync(cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancel.ThrowIfCancellationRequested();
        var batch = new AtomicBatch();
        if (_id is null || place != _place)
        {
            if (_id is not null)
            {
                batch = DeletionOf(_id);
            }

            // No longer than the name of a fence, so the keys stay within the length limit.
            _id = RandomNumberGenerator.GetHexString(6, lowercase: true);
        }
        else if (UntilRenewal > TimeSpan.Zero)
        {
            return;
        }

        _place = place;
        _writtenAt = store.Time.GetTimestamp();
        batch.Put(KeyOf(_id), place.ToString(), store.TicketLife).Put(NameKeyOf(_id), LockStore.ProcessName, store.TicketLife);
        _writing = store.Database.CommitAsync(batch, CancellationToken.None).AsTask();
        await _writing.WaitAsync(cancel);
    }

    /// <summary>Deletes the ticket. Never throws, and waits only briefly: the ticket also ends by itself.</summary>
    public async Task WithdrawAsync()
    {
        if (_id is { } id)
        {
            await DeleteAsync(id).WaitAsync(MaxLeaveTime, store.Time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private string KeyOf(string id) => $"{folder}{claim.Tickets}-{id}";

    // No claim has this prefix among its rivals, so the record neither delays nor wakes a waiter.
    private string NameKeyOf(string id) => $"{folder}wait-n-{id}";

    private AtomicBatch DeletionOf(string id) => new AtomicBatch().Delete(KeyOf(id)).Delete(NameKeyOf(id));

    private async Task DeleteAsync(string id)
    {
        await _writing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await ((Task)store.Database.CommitAsync(DeletionOf(id)).AsTask()).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }
}
