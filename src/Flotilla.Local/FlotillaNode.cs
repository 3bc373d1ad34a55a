using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Flotilla.Contracts;

namespace Flotilla.Local;

/// <summary>A node of a <see cref="FlotillaCluster"/>: a process with a data directory.</summary>
public sealed class FlotillaNode
{
    private const int KeptLines = 200;

    private readonly ConcurrentQueue<string> _log = new();
    private Process? _process;

    internal FlotillaNode(string name) => (Name, Address) = (name, FreeAddress());

    /// <summary>The node's name: <c>n1</c>, <c>n2</c> and so on.</summary>
    public string Name { get; }

    /// <summary>The address for clients, and of the console.</summary>
    public HostPort Address { get; internal set; }

    /// <summary>Whether the process exists. It may be paused.</summary>
    public bool IsRunning => _process is { HasExited: false };

    /// <summary>The last 200 lines that the node has logged.</summary>
    public string Log => string.Join('\n', _log);

    /// <summary>The address for other nodes.</summary>
    internal HostPort Rpc => Address with { Port = Address.Port + 1 };

    /// <summary>
    /// Two free ports on a loopback address of their own. They are below those that the system gives to clients, so they stay free while
    /// the node is down.
    /// </summary>
    internal static HostPort FreeAddress()
    {
        for (var attempt = 1; ; attempt++)
        {
            var host = IPAddress.Parse($"127.{Random.Shared.Next(1, 255)}.{Random.Shared.Next(256)}.{Random.Shared.Next(1, 255)}");
            var port = Random.Shared.Next(20_000, 30_000);
            try
            {
                using TcpListener http = new(host, port), rpc = new(host, port + 1);
                http.Start();
                rpc.Start();
                return new HostPort(host.ToString(), port);
            }
            catch (SocketException busy) when (busy.SocketErrorCode == SocketError.AddressAlreadyInUse && attempt < 100)
            {
                continue;
            }
        }
    }

    internal void Start(string folder, IEnumerable<string> flags)
    {
        string[] own = ["--node-id", Name, "--http", $"{Address}", "--rpc", $"{Rpc}", "--data-dir", Path.Combine(folder, Name)];

        // The node ends when its input does, so it never outlives a test process that was killed.
        var start = new ProcessStartInfo(LocalProgram.Host, [LocalProgram.Assembly, "node", "--exit-with-input", .. own, .. flags])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
        };

        // These are flags too, and are meant for another cluster.
        foreach (var name in start.Environment.Keys.Where(static name => name.StartsWith("FLOTILLA_", StringComparison.Ordinal)).ToList())
        {
            start.Environment.Remove(name);
        }

        _process = Process.Start(start)!;
        _process.OutputDataReceived += Hear;
        _process.ErrorDataReceived += Hear;
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
    }

    internal async Task KillAsync()
    {
        using var process = Interlocked.Exchange(ref _process, null);
        if (process is not null)
        {
            process.Kill();
            await process.WaitForExitAsync();
            process.StandardInput.Dispose();
        }
    }

    internal void Signal(int signal)
    {
        if (!IsRunning || kill(_process!.Id, signal) != 0)
        {
            throw new InvalidOperationException($"Node {Name} does not run.");
        }
    }

#pragma warning disable IDE1006, SYSLIB1054 // The name is that of the C library, and two integers need no marshalling.
    [DllImport("libc")]
    private static extern int kill(int process, int signal);
#pragma warning restore IDE1006, SYSLIB1054

    private void Hear(object sender, DataReceivedEventArgs line)
    {
        if (line.Data is not null)
        {
            _log.Enqueue(line.Data);
            _ = _log.Count > KeptLines && _log.TryDequeue(out _);
        }
    }
}
