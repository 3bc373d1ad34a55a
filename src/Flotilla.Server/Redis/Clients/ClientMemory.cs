using Flotilla.Node.Replicas.Memory;

namespace Flotilla.Server.Redis.Clients;

/// <summary>
/// The request memory that one client has reserved for the replies to its commands in flight. <see cref="LongReplies"/> lists the rules.
/// Only the client's own task uses this class, except where a member says otherwise.
/// </summary>
/// <param name="intake">Counts the requests in flight of all clients.</param>
/// <param name="memory">The request memory of the process.</param>
internal sealed class ClientMemory(Intake intake, RequestMemory memory)
{
    private const int PollIntervalMs = 1;

    private static readonly TimeSpan LongestWait = TimeSpan.FromSeconds(5);

    private Intake.Permit _permit;

    /// <summary>The bytes that the client has reserved. Any thread may read them.</summary>
    public long Bytes => _permit.Bytes;

    /// <summary>True if the server has no more requests in flight than its limit allows, including this client's.</summary>
    public bool IsWithinRequestLimit => _permit.IsFree;

    // Without this cap, the largest reply would never fit into the memory of the smallest nodes.
    private long MaxBytesForWrite => memory.MaxBytes / 4;

    /// <summary>Counts the commands that have arrived as one request in flight, until <see cref="EndRequest"/>.</summary>
    public void BeginRequest() => _permit = intake.Enter();

    /// <summary>Stops counting the client's commands as a request in flight, and releases their memory.</summary>
    public void EndRequest() => _permit.Dispose();

    /// <summary>Releases all reserved memory.</summary>
    public void Release() => _permit.Release();

    /// <summary>Reserves more memory that the client needs now, until its replies are sent. False if there is none.</summary>
    public bool TryHold(long bytes) => _permit.TryHold(_permit.Bytes + bytes);

    /// <summary>
    /// Reserves more memory that the client may need, until its replies are sent. False if less than half of the request memory would be
    /// left for requests that can't wait.
    /// </summary>
    public bool TryReserve(long bytes) => memory.Held + bytes <= memory.MaxBytes / 2 && TryHold(bytes);

    /// <summary>Waits until the given amount of memory is reserved for the reply to a write. False if that takes too long.</summary>
    public async ValueTask<bool> TryReserveForWriteAsync(long bytes)
    {
        bytes = Math.Min(bytes, MaxBytesForWrite);
        if (_permit.TryHoldWithin(bytes, memory.MaxBytes / 2))
        {
            return true;
        }

        // Half of the memory is in use. Writes may still reserve until three quarters are in use, but only a few writes at a time may poll
        // for free memory. They take turns in the queue that also limits the pages of key listings (BeginPageAsync). The turn is null if
        // the wait in that queue has timed out.
        var began = Machine.Current.GetTimestamp();
        using var turn = await memory.BeginPageAsync();
        while (turn is not null && Machine.Current.GetElapsedTime(began) < LongestWait)
        {
            if (_permit.TryHoldWithin(bytes, memory.MaxBytes / 4 * 3))
            {
                return true;
            }

            await Machine.Current.Delay(PollIntervalMs);
        }

        return false;
    }

    /// <summary>
    /// Whether the reserved memory covers unsent replies of this size. A reservation of half that size is enough, because the unsent bytes
    /// may include short replies to earlier commands, which need no reservation.
    /// </summary>
    public bool Covers(int replyBytes) => 2 * Bytes >= Math.Min(replyBytes, MaxBytesForWrite);
}
