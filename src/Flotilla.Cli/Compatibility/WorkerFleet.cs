using System.Diagnostics;
using System.Globalization;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Dev;
using Flotilla.Cli.Scaling;
using Flotilla.Contracts;

namespace Flotilla.Cli.Compatibility;

/// <summary>
/// Workers on this machine, on consecutive ports. They do not depend on their master: they keep running when it exits, and another master
/// can stop them. A worker may have any name, so it is identified by its port.
/// </summary>
/// <param name="first">The first worker's RPC address.</param>
/// <param name="httpAbove">The difference between HTTP port and RPC port.</param>
/// <param name="time">The clock.</param>
internal sealed class WorkerFleet(HostPort first, int httpAbove, TimeProvider time) : IFleet
{
    private readonly StartAttempts _attempts = new();

    /// <summary>The ports for missing workers: the lowest free ones from the first worker's port.</summary>
    public static IEnumerable<int> MissingPorts(int first, int total, ClusterInfo info) => Enumerable.Range(first, 65536 - first)
        .Where(port => !info.Nodes.Any(node => node.Rpc?.Port == port || node.Name == NameOf(port)))
        .Take(Math.Max(0, total - info.Nodes.Count));

    /// <inheritdoc/>
    public Task<string?> StartAsync(int total, ClusterInfo info, CancellationToken stop)
    {
        _attempts.Forget(info.Nodes);
        string? problem = null;

        // After the first problem, no further worker is started.
        foreach (var port in MissingPorts(first.Port, total, info))
        {
            problem ??= port + httpAbove > 65535
                ? $"There is no port left above {port - 1} for another worker."
                : Start(port, info);
        }

        return Task.FromResult(problem);
    }

    /// <inheritdoc/>
    public Task<string?> EndAsync(NodeInfo node, int left, CancellationToken stop)
    {
        if (node.Rpc is not { } rpc || PidOf(rpc.Port) is not { } pid)
        {
            return Task.FromResult<string?>(
                $"{node.Name} does not run in {Directory.GetCurrentDirectory()}: stop it where it was started.");
        }

        Processes.Terminate(pid);
        return Task.FromResult<string?>(null);
    }

    // The default name of `flotilla worker`.
    private static string NameOf(int port) => string.Create(CultureInfo.InvariantCulture, $"w{port}");

    private static string DirectoryOf(int port) =>
        Path.GetFullPath(Path.Combine("data", string.Create(CultureInfo.InvariantCulture, $"worker_{port}")));

    private static int? PidOf(int port) =>
        NodeDirectory.PidIn(DirectoryOf(port), port.ToString(CultureInfo.InvariantCulture));

    /// <summary>Starts a worker unless it is running or must wait before a retry. Returns null, or the problem to report.</summary>
    private string? Start(int port, ClusterInfo info)
    {
        var (name, directory) = (NameOf(port), DirectoryOf(port));
        if (PidOf(port) is not null)
        {
            return null;
        }

        if (info.JoinAddress is not { } joinAddress)
        {
            return ClusterInfo.NoJoinAddress;
        }

        var log = directory + ".log";
        var problem = _attempts.ProblemOf(name, File.Exists(log) ? File.ReadLines(log).LastOrDefault() : null);
        if (_attempts.Begin(name, time.GetElapsedTime(0)))
        {
            // A first attempt begins with an empty directory. A retry keeps the directory of the earlier attempt.
            var isFirstAttempt = problem is null;
            if (isFirstAttempt)
            {
                NodeDirectory.SetAside(directory);
            }

            Launch(name, first with { Port = port }, directory, joinAddress);
        }

        return problem;
    }

    private void Launch(string name, HostPort rpc, string directory, HostPort joinAddress)
    {
        Directory.CreateDirectory(directory);
        string[] node =
        [
            "node", "--node-id", name, "--http", (rpc with { Port = rpc.Port + httpAbove }).ToString(),
            "--rpc", rpc.ToString(), "--data-dir", directory, "--join", joinAddress.ToString(),
        ];

        // A detached process has its own session, so that Ctrl-C in the master's terminal does not reach it. `exec -a` gives the process
        // the name bin/worker, as the launcher does for workers. $0 is the log file, and "$@" is the node's command.
        const string Script = "exec -a bin/worker \"$@\" </dev/null >>\"$0\" 2>&1";
        var start = new ProcessStartInfo("bash", ["-c", Script, directory + ".log", .. ChildProcess.OwnCommand, .. node])
        {
            StartDetached = true,
        };
        Processes.ForgetSettings(start);
        using var process = Process.Start(start);
    }
}
