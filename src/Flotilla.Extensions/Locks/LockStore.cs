using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Locks;

/// <summary>The keys of one holder's records: its lease, which expires, and its fence, whose version is the fencing token.</summary>
/// <param name="Lease">The key of the lease.</param>
/// <param name="Fence">The key of the fence; null for a reader.</param>
internal sealed record Seat(string Lease, string? Fence);

/// <summary>
/// Names the records of distributed locks, and makes single attempts to take a lock. All records of one lock share a key prefix, called its
/// folder: <c>PREFIX{TAG}NAME/</c>. The rest of a key is called its part. The parts are the leases (<c>lock</c>, a semaphore's
/// <c>seat-N</c>, <c>writer</c> or <c>reader-ID</c>), their fences, such as <c>fence-of-lock</c>, and each <see cref="Ticket"/>.
/// </summary>
internal sealed record LockStore(IFlotillaDatabase Database, string Prefix, TimeSpan Lease, TimeProvider Time, ILogger Logger)
{
    private const int MaxKeyBytes = 4096;

    /// <summary>How the records of leases and waiters name this process.</summary>
    public static string ProcessName { get; } = $"{Environment.MachineName} process {Environment.ProcessId}";

    /// <summary>The leases that were taken here, and are still held.</summary>
    public HeldLeases Held { get; } = new(Lease);

    /// <summary>Limits the log messages about locks, because one outage can end thousands of them.</summary>
    public LogThrottle Throttle { get; } = new(Time, perMinute: 10);

    /// <summary>How long a waiter that has crashed keeps its place in the queue.</summary>
    public TimeSpan TicketLife { get; init; } = TimeSpan.FromSeconds(Math.Min(Lease.TotalSeconds, 6));

    /// <summary>The folder of a record.</summary>
    public static string FolderOfKey(string key) => key[..(key.LastIndexOf('/') + 1)];

    /// <summary>
    /// Returns the key prefix of a lock's records. Its hash tag is the name's hash tag, or the whole name if it has none. A digest replaces
    /// a tag that is not valid, and any text that would make the key of <paramref name="longestPart"/> too long.
    /// </summary>
    public string FolderOf(string name, string longestPart)
    {
        ArgumentNullException.ThrowIfNull(name);
        var tag = LockKeys.TagOf(name);

        // A tag with an unpaired surrogate does not survive the round trip through UTF-8.
        var isValidTag = tag is not ("" or ['}', ..]) && Encoding.UTF8.GetString(Encoding.UTF8.GetBytes(tag)) == tag;
        var usableTag = isValidTag ? tag : Digest(tag);
        return FolderIfFits(usableTag, Uri.EscapeDataString(name))
            ?? FolderIfFits(usableTag, Digest(name))
            ?? Folder(Digest(tag), Digest(name));

        // No escaped name contains "#", so a digest never collides with a name.
        static string Digest(string text) => $"#{ValueDigest.Of(MemoryMarshal.AsBytes(text.AsSpan()))}";
        string Folder(string tag, string encodedName) => $"{Prefix}{{{tag}}}{encodedName}/";
        string? FolderIfFits(string tag, string encodedName)
        {
            var folder = Folder(tag, encodedName);
            return Encoding.UTF8.GetByteCount(folder) + longestPart.Length <= MaxKeyBytes ? folder : null;
        }
    }

    /// <summary>Takes the lease <paramref name="part"/> of a folder; null if it is taken.</summary>
    public Task<FlotillaLockHandle?> TryTakeAsync(string folder, string part) =>
        TryTakeAsync(new Seat(folder + part, $"{folder}fence-of-{part}"), new AtomicBatch().CheckAbsent(folder + part));

    /// <summary>
    /// Takes a read lock; null if there is a writer. It deletes the fence of a writer whose lease has expired, so that this writer's
    /// fenced writes fail.
    /// </summary>
    public Task<FlotillaLockHandle?> TryReadAsync(string folder) => TryTakeAsync(
        new Seat($"{folder}reader-{Guid.NewGuid():N}", Fence: null),
        new AtomicBatch().CheckAbsent(folder + "writer").Delete(folder + "fence-of-writer"));

    /// <summary>Whether all readers have left.</summary>
    public async Task<bool> HasNoReadersAsync(string folder, CancellationToken cancel) =>
        !await Database.ScanAsync(folder + "reader-", cancel).AnyAsync(cancel);

    /// <summary>Takes one of a semaphore's seats; null if all are taken.</summary>
    public async Task<FlotillaLockHandle?> TrySitAsync(string folder, int seats)
    {
        var taken = await Database.ScanAsync(folder + "seat-").Select(static seat => seat.Key.ToString()).ToHashSetAsync();

        // From a random place, so that processes that come together try different seats.
        long first = RandomNumberGenerator.GetInt32(seats);
        for (var i = 0; i < seats; i++)
        {
            var part = $"seat-{(first + i) % seats}";
            if (!taken.Contains(folder + part) && await TryTakeAsync(folder, part) is { } handle)
            {
                return handle;
            }
        }

        return null;
    }

    /// <summary>Takes a seat if the batch commits. Can't be cancelled, since that could leave a lease without a holder.</summary>
    private async Task<FlotillaLockHandle?> TryTakeAsync(Seat seat, AtomicBatch batch)
    {
        if (Held.IsExiting)
        {
            return null;
        }

        FlotillaBytes holder = $"{ProcessName} {Guid.NewGuid():N}";
        batch.Put(seat.Lease, holder, Lease);
        var sentAt = Time.GetTimestamp();
        CommitResult result;
        try
        {
            result = await Database.CommitAsync(seat.Fence is null ? batch : batch.Put(seat.Fence, holder));
        }
        catch (FlotillaException failure) when (failure.Outcome == CallOutcome.Unknown)
        {
            Detached.Start(() => AbandonAsync(seat.Lease, holder));
            throw;
        }

        if (!result.Committed)
        {
            return null;
        }

        var handle = new FlotillaLockHandle(this, seat, holder, result.Version, sentAt);
        if (!handle.HandleLostToken.IsCancellationRequested)
        {
            return handle;
        }

        // The answer took so long that the lease has already run out. Its release or expiry wakes all waiters, including this caller.
        await handle.DisposeAsync();
        return null;
    }

    /// <summary>Deletes a lease that may have been taken without an answer, as soon as the cluster serves again.</summary>
    private async Task AbandonAsync(string key, FlotillaBytes holder)
    {
        var began = Time.GetTimestamp();
        while (Time.GetElapsedTime(began) < Lease)
        {
            try
            {
                if (await Database.GetAsync(key) is { } lease && lease.Value == holder)
                {
                    _ = await Database.TryDeleteAsync(key, lease.Version);
                }

                return;
            }
            catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
            {
                await Task.Delay(TimeSpan.FromSeconds(1), Time);
            }
            catch (Exception failure) when (failure is FlotillaException or ObjectDisposedException)
            {
                return;
            }
        }
    }
}
