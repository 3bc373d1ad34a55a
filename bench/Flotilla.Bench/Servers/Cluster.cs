using System.Diagnostics;
using System.Net.Sockets;
using Flotilla.Bench.Loads;
using Flotilla.Wire.Rpc;

namespace Flotilla.Bench.Servers;

/// <summary>Which servers get a load's requests.</summary>
internal enum Route
{
    Leader,
    AnyNode,

    /// <summary>The Redis Cluster port of each node that is the master of some keys.</summary>
    ClusterPort,
}

/// <summary>The running servers of one target. Disposing it kills them, and removes their data.</summary>
internal abstract class Cluster(Workspace workspace) : IDisposable
{
    public Workspace Workspace => workspace;

    public List<Server> Servers { get; } = [];

    /// <summary>The CPU time of all servers so far.</summary>
    public double Microseconds => Servers.Sum(static server => server.Process.Microseconds);

    /// <summary>Starts the servers, and waits until they take writes.</summary>
    public abstract Task StartAsync();

    public virtual Task<Server> LeaderAsync() => Task.FromResult(Servers[0]);

    public virtual RespConnection Connect(Server server) => new(server.Resp, tls: null);

    public async Task<Server[]> ServersAsync(Route route) => route == Route.Leader ? [await LeaderAsync()] : [.. Servers];

    public void CheckAlive() => Servers.ForEach(static server => server.Process.CheckAlive());

    /// <summary>Waits for a condition. A failed request counts as "not yet", and a server that has exited as a failure.</summary>
    public async Task UntilAsync(string what, Func<Task<bool>> holds, int minutes = 3)
    {
        var clock = Stopwatch.StartNew();
        var lastError = "";
        while (clock.Elapsed.TotalMinutes < minutes)
        {
            CheckAlive();
            try
            {
                if (await holds())
                {
                    return;
                }
            }
            catch (Exception e) when (e is SocketException or HttpRequestException or RpcException or TaskCanceledException)
            {
                lastError = e.Message;
            }

            // Long waits poll less often, because answering costs the servers CPU time.
            await Task.Delay((int)Math.Clamp(clock.ElapsedMilliseconds / 50, 50, 1000));
        }

        throw new TimeoutException($"waited {minutes} minutes for {what}. {lastError}");
    }

    public virtual void Dispose()
    {
        foreach (var server in Servers)
        {
            server.Process?.Dispose();
            Directory.Delete(server.Folder, recursive: true);
        }

        Servers.Clear();
    }

    protected void AddServers(int count)
    {
        for (var i = 0; i < count; i++)
        {
            Servers.Add(new Server($"n{Servers.Count + 1}", workspace));
        }
    }
}
