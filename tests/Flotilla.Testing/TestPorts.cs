using System.Net;
using System.Net.Sockets;

namespace Flotilla.Testing;

/// <summary>
/// Ports for servers whose address must be known before they start, or stay the same while they are down. All others listen on port 0.
/// The ports are below those that the kernel gives out, and no two tests get the same one, even in different processes.
/// </summary>
public static class TestPorts
{
    private const int MaxAttempts = 100_000;
    private const int LongestShortRun = 16;

    // A UDP socket with the same number reserves a port until this process exits.
    private static readonly List<Socket> Reserved = [];

    /// <summary>The first of so many free ports in a row, on 127.0.0.1.</summary>
    public static int Next(int count = 1)
    {
        // Long runs have a range of their own, because scattered single ports soon leave no gap for them.
        var (lowest, end) = count > LongestShortRun ? (22_000, 30_000) : (10_000, 20_000);
        lock (Reserved)
        {
            for (var attempt = 0; attempt < MaxAttempts; attempt++)
            {
                var first = Random.Shared.Next(lowest, end - count);
                var reservedBefore = Reserved.Count;
                if (Enumerable.Range(first, count).All(TryReserve))
                {
                    return first;
                }

                // If failed attempts kept their ports, each would make the next less likely to succeed, until no port was left.
                Reserved[reservedBefore..].ForEach(static reservation => reservation.Dispose());
                Reserved.RemoveRange(reservedBefore, Reserved.Count - reservedBefore);
            }

            throw new InvalidOperationException($"Found no {count} free ports in a row in {MaxAttempts} attempts.");
        }
    }

    private static bool TryReserve(int port)
    {
        var reservation = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
        try
        {
            var address = new IPEndPoint(IPAddress.Loopback, port);
            reservation.Bind(address);

            // It does not listen: a process that is started at this moment would inherit it for a while, and block the port.
            using var probe = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            probe.Bind(address);
            Reserved.Add(reservation);
            return true;
        }
        catch (SocketException busy) when (busy.SocketErrorCode == SocketError.AddressAlreadyInUse)
        {
            reservation.Dispose();
            return false;
        }
    }
}
