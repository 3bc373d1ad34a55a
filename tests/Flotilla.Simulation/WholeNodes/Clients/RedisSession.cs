using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>One connection to a Redis port of any node. It connects anew after a break, and never sends a command again.</summary>
internal sealed class RedisSession(WholeRun run, bool isCluster = false) : IDisposable
{
    /// <summary>Longer than a node waits for a shard.</summary>
    private readonly TimeSpan _timeout = TimeSpan.FromSeconds(run.Settings.HasSmallNodes ? 3 : 6);

    private RedisConnection? _connection;
    private HostPort? _master;

    public bool IsOpen => _connection is not null;

    /// <summary>The database that each connection selects.</summary>
    public int Database { get; init; }

    /// <summary>The port of the latest connection.</summary>
    public HostPort Address { get; private set; }

    /// <summary>Connects if it has no connection, and now and then anyway. False if nobody was reached.</summary>
    public async Task<bool> OpenAsync()
    {
        if (_connection is null || _master is not null || run.Random.Next(30) == 0)
        {
            Dispose();
            var node = run.Pick(run.Supervisor.Nodes).Options;
            Address = _master ?? (isCluster ? node.RespCluster : node.Resp)!.Value;
            _master = null;
            try
            {
                _connection = await RedisConnection.OpenAsync(Address, timeout: _timeout);
                if (Database != 0 && await CallAsync(["SELECT", $"{Database}"]) is not ["+OK"])
                {
                    Dispose();
                }
            }
            catch (SocketException)
            {
                run.Count("Redis port not reached");
            }
        }

        return IsOpen;
    }

    /// <summary>Sends commands together, and returns a reply for each. After a break the replies are null.</summary>
    public async Task<string?[]> CallAsync(params string[][] commands)
    {
        var replies = new string?[commands.Length];
        try
        {
            await _connection!.WriteAsync(string.Concat(commands.Select(RedisConnection.Encode)));
            for (var i = 0; i < replies.Length && (replies[i] = await _connection.ReadAsync()) is not null; i++)
            {
                _master = replies[i]!.Split(' ', ':') is ["-MOVED", _, var host, var port] ? new HostPort(host, int.Parse(port)) : _master;
            }
        }
        catch (Exception e) when (e is IOException or TimeoutException)
        {
            run.Count("Redis connection given up");
        }

        if (replies[^1] is null || Array.Exists(replies, static reply => reply!.StartsWith("-LOADING", StringComparison.Ordinal)))
        {
            Dispose();
        }

        return replies;
    }

    public void Dispose()
    {
        _connection?.Dispose();
        _connection = null;
    }
}
