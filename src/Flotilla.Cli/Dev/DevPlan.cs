using System.Collections.Immutable;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Flotilla.Cli.Scaling;
using Flotilla.Contracts;

namespace Flotilla.Cli.Dev;

/// <summary>One process of a development cluster: its name, addresses and command line.</summary>
/// <param name="Name"><c>n1</c> … or <c>router</c>.</param>
/// <param name="Http">Its HTTP address.</param>
/// <param name="Ports">Its ports, each with the flag that changes it.</param>
/// <param name="Arguments">The arguments after <c>flotilla</c>.</param>
internal sealed record DevProcess(
    string Name, HostPort Http, IReadOnlyList<(int Port, string Purpose, string Flag)> Ports, ImmutableArray<string> Arguments)
{
    /// <summary>
    /// The process that uses the node's data directory, even if it was started elsewhere. Null if there is none, and for a router.
    /// </summary>
    public int? Pid => ValueOf("--data-dir") is { } directory ? NodeDirectory.PidIn(directory, directory) : null;

    /// <summary>The node's zone; null if it has none.</summary>
    public string? Zone => ValueOf("--zone");

    /// <summary>The command line that starts the process by hand.</summary>
    public string CommandLine => ShellLine.Program + " " + string.Join(' ', Arguments.Select(ShellLine.Word));

    /// <summary>The argument that follows a flag; null if the process does not have the flag.</summary>
    private string? ValueOf(string flag)
    {
        var index = Arguments.IndexOf(flag);
        return index < 0 ? null : Arguments[index + 1];
    }
}

/// <summary>Plans the processes of a development cluster.</summary>
internal static class DevPlan
{
    /// <summary>The nodes, then the router. The nodes get <paramref name="tuning"/>, the router <paramref name="routerFlags"/>.</summary>
    public static IReadOnlyList<DevProcess> Make(
        int nodes, int shards, int replicas, int httpBase, int rpcBase, int routerPort, string dataDir, IReadOnlyList<string> tuning,
        params IReadOnlyList<string> routerFlags)
    {
        var cluster = string.Join(',', Enumerable.Range(1, nodes).Select(i => $"n{i}={At(rpcBase + i)}"));
        var processes = new List<DevProcess>();
        for (var i = 1; i <= nodes; i++)
        {
            var name = $"n{i}";
            processes.Add(new DevProcess(
                name,
                new HostPort("127.0.0.1", httpBase + i),
                [(httpBase + i, "HTTP", "--http-base"), (rpcBase + i, "RPC", "--rpc-base")],
                [
                    "node", "--node-id", name, "--http", At(httpBase + i), "--rpc", At(rpcBase + i),
                    "--data-dir", Path.Combine(dataDir, name), "--initial-cluster", cluster,
                    "--shards", shards.ToString(CultureInfo.InvariantCulture),
                    "--replicas", replicas.ToString(CultureInfo.InvariantCulture), .. tuning,
                ]));
        }

        var http = string.Join(',', processes.Select(p => p.Http.ToString()));
        processes.Add(new DevProcess(
            "router", new HostPort("127.0.0.1", routerPort), [(routerPort, "HTTP", "--router-port")],
            ["router", "--listen", At(routerPort), "--nodes", http, .. routerFlags]));
        return processes;
    }

    /// <summary>Node <c>n</c><paramref name="number"/>, which joins the cluster at the RPC address <paramref name="contact"/>.</summary>
    public static DevProcess Join(
        int number, HostPort contact, int httpBase, int rpcBase, string dataDir, IReadOnlyList<string> tuning)
    {
        var name = string.Create(CultureInfo.InvariantCulture, $"n{number}");
        var (http, rpc) = (httpBase + number, rpcBase + number);
        return new DevProcess(
            name, new HostPort("127.0.0.1", http), [(http, "HTTP", "--http-base"), (rpc, "RPC", "--rpc-base")],
            [
                "node", "--node-id", name, "--http", At(http), "--rpc", At(rpc), "--data-dir", Path.Combine(dataDir, name),
                "--join", contact.ToString(), .. tuning,
            ]);
    }

    /// <summary>
    /// Describes the first port that is in use and what to do; null if all are free. Waits a moment in case an earlier cluster is still
    /// shutting down.
    /// </summary>
    public static async Task<string?> BusyPortAsync(
        IReadOnlyList<DevProcess> processes, TimeSpan timeout, TimeProvider time, CancellationToken cancel)
    {
        var deadline = time.MonotonicMs() + (long)timeout.TotalMilliseconds;
        while (true)
        {
            var busy = DescribeFirstBusyPort(processes);
            if (busy is null || time.MonotonicMs() >= deadline)
            {
                return busy;
            }

            await Task.Delay(TimeSpan.FromMilliseconds(100), time, cancel);
        }
    }

    /// <summary>Gives a node one of the zones a, b, c …, by its number. Without a count of zones it gets none.</summary>
    public static DevProcess InZone(DevProcess node, int? zones)
    {
        if (zones is not { } zoneCount)
        {
            return node;
        }

        var zoneIndex = (NumberOf(node) - 1) % zoneCount; // Nodes are numbered from 1.
        var zone = (char)('a' + zoneIndex);
        return node with { Arguments = node.Arguments.AddRange("--zone", $"{zone}") };
    }

    /// <summary>The number in a node's name.</summary>
    public static int NumberOf(DevProcess node) => int.Parse(node.Name.AsSpan(1), CultureInfo.InvariantCulture);

    /// <summary>A port of this machine as an address.</summary>
    public static string At(int port) => string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{port}");

    private static string? DescribeFirstBusyPort(IReadOnlyList<DevProcess> processes)
    {
        foreach (var process in processes)
        {
            foreach (var (port, purpose, flag) in process.Ports)
            {
                if (!IsFree(port))
                {
                    return process.Pid is { } pid
                        ? $"{process.Name} is already running, as process {pid}: stop it (`kill {pid}`). Nothing was started."
                        : $"port {port}, needed for {process.Name}'s {purpose}, is in use: "
                            + $"stop the process on it (`{ShellLine.WhoListens(port)}` shows it, perhaps another `flotilla dev`), "
                            + $"or choose other ports with {flag}. Nothing was started.";
                }
            }
        }

        return null;
    }

    private static bool IsFree(int port)
    {
        try
        {
            // Bind, but don't listen: a child that starts at this moment would briefly inherit the socket, and block the port.
            using var probe = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            probe.Bind(new IPEndPoint(IPAddress.Loopback, port));
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
