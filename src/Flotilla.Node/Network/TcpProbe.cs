using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Raft.Identity;

namespace Flotilla.Node.Network;

/// <summary>Opens and closes a TCP connection, to tell a process that is gone from one that is only slow.</summary>
internal static class TcpProbe
{
    /// <summary>The number of connects to a silent machine. The kernel would retransmit a lost packet only after a second.</summary>
    private const int Attempts = 3;

    private static readonly TimeSpan Timeout = TimeSpan.FromMilliseconds(500);

    /// <summary>True if the host answered that nobody listens there.</summary>
    public static async Task<bool> IsRefusedAsync(string? address, CancellationToken cancellation)
    {
        if (!HostPort.TryParse(address, out var target, out _))
        {
            return false;
        }

        var attempt = ConnectAsync(target, Timeout);
        await ((Task)attempt).Until(cancellation).Quietly();
        return attempt.IsCompleted && await attempt == Presence.Absent;
    }

    /// <summary>
    /// Whether a process listens at an address. The two kernels decide that, so an overload of either process changes nothing. Never
    /// throws.
    /// </summary>
    /// <param name="address">Its RPC address.</param>
    /// <param name="timeout">How long its machine may be silent, from the first packet on.</param>
    public static Task<Presence> ProbeAsync(string address, TimeSpan timeout) => !HostPort.TryParse(address, out var target, out _)
        ? Task.FromResult(Presence.Doubtful)
        : ProbeAsync(target, timeout);

    private static async Task<Presence> ProbeAsync(HostPort target, TimeSpan timeout)
    {
        // The attempts start at even intervals until one has ended. Each gets the rest of the timeout, so all time out together.
        var attempts = new List<Task<Presence?>>();
        for (var intervalsLeft = Attempts; intervalsLeft > 0; intervalsLeft--)
        {
            attempts.Add(ConnectAsync(target, timeout * intervalsLeft / Attempts));
            await Waits.Any([.. attempts, Machine.Current.Delay(timeout / Attempts)]);
            if (attempts.Exists(static attempt => attempt.IsCompleted))
            {
                break;
            }
        }

        await foreach (var attempt in Waits.Each(attempts))
        {
            if (attempt is { } presence)
            {
                return presence;
            }
        }

        return Presence.Absent; // Every attempt has timed out, so the machine counts as down.
    }

    /// <summary>Makes one connection attempt. Returns null if the machine does not answer in time.</summary>
    private static async Task<Presence?> ConnectAsync(HostPort target, TimeSpan timeout)
    {
        try
        {
            (await Machine.Current.ConnectAsync(target, timeout)).Dispose();
            return Presence.Present;
        }
        catch (Exception e)
        {
            return (e as SocketException)?.SocketErrorCode switch
            {
                SocketError.ConnectionRefused => Presence.Absent,
                SocketError.TimedOut => null,
                _ => Presence.Doubtful,
            };
        }
    }
}
