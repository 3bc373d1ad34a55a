using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using Flotilla.Cli.Dev;
using Flotilla.Contracts;

namespace Flotilla.Local;

/// <summary>A node of a <see cref="FlotillaCluster"/>, which is a process with its own data directory.</summary>
public sealed class FlotillaNode
{
    private const int KeptLines = 200;
    private const int FirstPort = 20_000;
    private const int PortsPerNode = 3;
    private const int PortBlocks = 3_000;

    // Ports are taken in turn, so that no node gets those of another one that has not started yet.
    private static int _lastBlock = Random.Shared.Next(PortBlocks);

    private readonly ConcurrentQueue<string> _log = new();
    private readonly string? _givenRedis;
    private Process? _process;
    private Task _reading = Task.CompletedTask;
    private bool _isPaused;

    /// <param name="name">The node's name.</param>
    /// <param name="givenRedis">The value of <c>--resp</c> in the caller's flags; null if they have none.</param>
    internal FlotillaNode(string name, string? givenRedis) => (Name, Address, _givenRedis) = (name, FreeAddress(), givenRedis);

    /// <summary>Gets the name of the node: <c>n1</c>, <c>n2</c> and so on.</summary>
    public string Name { get; }

    /// <summary>Gets the HTTP address of the node, which serves clients and the web console.</summary>
    public HostPort Address { get; internal set; }

    /// <summary>Gets the address of the node for Redis clients.</summary>
    /// <exception cref="InvalidOperationException">The cluster was started with <c>--resp off</c>, or with port 0 in
    /// <c>--resp</c>.</exception>
    public HostPort RedisAddress
    {
        get
        {
            if (_givenRedis is null)
            {
                return Address with { Port = Address.Port + 2 };
            }

            return HostPort.TryParse(_givenRedis, out var given, out _) && given.Port != 0
                ? given
                : throw new InvalidOperationException($"With --resp {_givenRedis} the node has no known Redis port. Leave that flag out.");
        }
    }

    /// <summary>Gets whether the process of the node is alive. A suspended node counts as running.</summary>
    public bool IsRunning => _process is { HasExited: false };

    /// <summary>Gets the last 200 lines of the node's log.</summary>
    public string Log => string.Join('\n', _log);

    /// <summary>The address for other nodes.</summary>
    internal HostPort Rpc => Address with { Port = Address.Port + 1 };

    /// <summary>
    /// Finds three consecutive free ports on a separate loopback address (macOS has only one). They are below the ephemeral range, so they
    /// stay free while the node is down.
    /// </summary>
    internal static HostPort FreeAddress()
    {
        for (var attempt = 1; ; attempt++)
        {
            var host = OperatingSystem.IsMacOS()
                ? IPAddress.Loopback
                : IPAddress.Parse($"127.{Random.Shared.Next(1, 255)}.{Random.Shared.Next(256)}.{Random.Shared.Next(1, 255)}");
            var block = Interlocked.Increment(ref _lastBlock) % PortBlocks;
            var port = FirstPort + (block * PortsPerNode);
            try
            {
                using TcpListener http = new(host, port), rpc = new(host, port + 1), redis = new(host, port + 2);
                http.Start();
                rpc.Start();
                redis.Start();
                return new HostPort(host.ToString(), port);
            }
            catch (SocketException busy)
                when (busy.SocketErrorCode is SocketError.AddressAlreadyInUse or SocketError.AccessDenied && attempt < PortBlocks)
            {
                continue; // Windows denies access to the ranges that it has reserved.
            }
        }
    }

    internal void Start(string folder, IEnumerable<string> flags)
    {
        string[] nodeFlags = ["--node-id", Name, "--http", $"{Address}", "--rpc", $"{Rpc}", "--data-dir", Path.Combine(folder, Name)];
        if (_givenRedis is null)
        {
            nodeFlags = [.. nodeFlags, "--resp", $"{RedisAddress}"];
        }

        // The node exits when its input is closed, so it never outlives a test process that was killed.
        var start = new ProcessStartInfo(LocalProgram.Host, [LocalProgram.Assembly, "node", "--exit-with-input", .. nodeFlags, .. flags])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
            CreateNoWindow = true,
        };

        if (OperatingSystem.IsLinux() || OperatingSystem.IsWindows())
        {
            start.KillOnParentExit = true; // A suspended node does not notice that its input is closed.
        }

        Processes.ForgetSettings(start);
        _process = Process.Start(start)!;
        _reading = Processes.ReadLinesAsync(_process, AppendToLog);
        _isPaused = false;
    }

    internal async Task KillAsync()
    {
        using var process = Interlocked.Exchange(ref _process, null);
        if (process is not null)
        {
            process.Kill();
            await process.WaitForExitAsync();
            await _reading;
            process.StandardInput.Dispose();
        }
    }

    internal void SetPaused(bool isPaused)
    {
        if (_process is not { HasExited: false, Id: var id })
        {
            throw new InvalidOperationException($"Node {Name} is not running.");
        }

        if (isPaused && !_isPaused)
        {
            Processes.Pause(id);
        }
        else if (!isPaused && _isPaused)
        {
            Processes.Resume(id);
        }

        _isPaused = isPaused;
    }

    private void AppendToLog(string line)
    {
        _log.Enqueue(line);
        if (_log.Count > KeptLines)
        {
            _log.TryDequeue(out _);
        }
    }
}
