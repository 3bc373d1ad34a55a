using System.Net;
using System.Net.Sockets;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>Free ports below the range that the kernel uses for outgoing connections. No port is returned twice.</summary>
internal static class Ports
{
    private static readonly HashSet<int> Given = [];
    private static readonly Random Random = new(Environment.ProcessId);

    /// <summary>The first of so many ports in a row.</summary>
    public static int Next(int count = 1)
    {
        lock (Given)
        {
            while (true)
            {
                var port = Random.Next(10_000, 32_000);
                if (Enumerable.Range(port, count).All(static one => Given.Add(one) && IsFree(one)))
                {
                    return port;
                }
            }
        }
    }

    private static bool IsFree(int port)
    {
        try
        {
            using var listener = new TcpListener(IPAddress.Loopback, port);
            listener.Start();
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
