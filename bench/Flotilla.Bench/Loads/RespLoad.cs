using System.Buffers;
using System.Diagnostics;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Loads;

/// <summary>The Redis commands of a load.</summary>
/// <param name="Template">The command, as <see cref="RespTemplate"/> takes it.</param>
/// <param name="Clients">The number of connections.</param>
/// <param name="Pipeline">The commands that a client sends together.</param>
internal sealed record Commands(string Template, int Clients, int Pipeline = 1)
{
    public Route Route { get; init; }

    /// <summary>The databases that the clients select in turn; empty for database 0.</summary>
    public int[] Databases { get; init; } = [];

    /// <summary>For <see cref="Route.ClusterPort"/>: the number of records, among which <c>&lt;i&gt;</c> is then drawn at random.</summary>
    public int Records { get; init; }

    /// <summary>The number of commands after which the load stops.</summary>
    public long Count { get; init; } = long.MaxValue;

    /// <summary>Whether the numbers below <see cref="Count"/> come in a scattered order, instead of rising.</summary>
    public bool IsScattered { get; init; }

    /// <summary>One command for each number below a count, in long pipelines.</summary>
    public static Commands ForEach(string template, int count) =>
        new(template, Clients: 8, Pipeline: Math.Clamp((128 << 10) / new RespTemplate(template).Length, 1, 128)) { Count = count };

    /// <summary>The number of the command at a position. A stride that is a prime above any count reaches each number once.</summary>
    public long NumberAt(long position) => IsScattered ? position * 2_654_435_761 % Count : position;
}

/// <summary>
/// Clients of a Redis port. They share the CPUs with the servers, so all clients run on one thread, and a request costs one send and one
/// receive, and allocates nothing.
/// </summary>
internal sealed class RespLoad : ILoad
{
    private static readonly RespTemplate WaitForReplica = new("WAIT 1 0");
    private readonly ArrayBufferWriter<byte> _request = new();
    private readonly Epoll _epoll = new();
    private readonly List<Client> _clients = [];
    private readonly Commands _commands;
    private readonly RespTemplate _template;
    private readonly bool _waitsForReplica;
    private long _sent;

    private RespLoad(Cluster cluster, Server[] servers, Commands commands)
    {
        _commands = commands;
        _template = new RespTemplate(commands.Template);
        _waitsForReplica = cluster is RedisCluster && !commands.Template.StartsWith("GET ", StringComparison.Ordinal);
        var masters = commands.Route == Route.ClusterPort ? ClusterPortKeys.Of((NodeCluster)cluster, commands.Records) : null;
        for (var i = 0; i < commands.Clients; i++)
        {
            _clients.Add(masters?[i % masters.Length] is var (master, numbers)
                ? new Client(((NodeCluster)cluster).Connect(master.RespCluster)) { Numbers = numbers }
                : new Client(cluster.Connect(servers[i % servers.Length])));
            _epoll.Add(_clients[i].Connection.Handle, i);
            if (commands.Databases.Length > 0)
            {
                _clients[i].Connection.Call($"SELECT {commands.Databases[i % commands.Databases.Length]}");
            }
        }
    }

    public static async Task<ILoad> OpenAsync(Cluster cluster, Commands commands) =>
        new RespLoad(cluster, await cluster.ServersAsync(commands.Route), commands);

    /// <summary>Divides the clients among threads, for servers that are faster than one thread of clients.</summary>
    public static async Task<ILoad> OpenAsync(Cluster cluster, Commands commands, int threads)
    {
        var servers = await cluster.ServersAsync(commands.Route);
        var databases = commands.Databases;
        var parts = Enumerable.Range(0, commands.Clients)
            .Chunk((commands.Clients + threads - 1) / threads)
            .Select(clients => commands with
            {
                Clients = clients.Length,
                Databases = databases.Length == 0 ? [] : [.. clients.Select(client => databases[client % databases.Length])],
            });
        return new Together([.. parts.Select(part => new RespLoad(cluster, servers, part))]);
    }

    public Task<Tally> RunAsync(CancellationToken stop) => RunAsync(new Tally(), stop);

    public void Dispose()
    {
        _clients.ForEach(static client => client.Connection.Dispose());
        _epoll.Dispose();
    }

    private Task<Tally> RunAsync(Tally tally, CancellationToken stop) =>
        Task.Factory.StartNew(() => Run(tally, stop), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);

    private Tally Run(Tally tally, CancellationToken stop)
    {
        var waiting = _clients.Count(TrySend);
        while (waiting > 0)
        {
            var readable = _epoll.Wait(RespConnection.Timeout);
            if (readable.IsEmpty)
            {
                throw new TimeoutException($"no reply for {RespConnection.Timeout.TotalSeconds} s");
            }

            foreach (var number in readable)
            {
                var client = _clients[number];
                client.Connection.Receive();
                var replies = client.Connection.Replies;
                if (!replies.AreComplete)
                {
                    continue;
                }

                tally.Add(client.SentAt, Math.Max(0, client.Commands - replies.Errors), replies.Errors, replies.FirstError);
                if (stop.IsCancellationRequested || !TrySend(client))
                {
                    waiting--;
                }
            }
        }

        return tally;
    }

    /// <summary>Sends a client's next request. Returns false if no commands are left.</summary>
    private bool TrySend(Client client)
    {
        client.Commands = (int)Math.Min(_commands.Pipeline, _commands.Count - _sent);
        if (client.Commands == 0)
        {
            return false;
        }

        _request.ResetWrittenCount();
        for (var i = 0; i < client.Commands; i++)
        {
            _template.Write(_request, client.Numbers is { } own ? own[Random.Shared.Next(own.Length)] : _commands.NumberAt(_sent));
            _sent++;
        }

        if (_waitsForReplica)
        {
            WaitForReplica.Write(_request);
        }

        client.SentAt = Stopwatch.GetTimestamp();
        client.Connection.Send(_request.WrittenSpan, client.Commands + (_waitsForReplica ? 1 : 0));
        return true;
    }

    /// <summary>Loads that run at the same time, each on its own thread, and count into one tally.</summary>
    private sealed class Together(RespLoad[] loads) : ILoad
    {
        public async Task<Tally> RunAsync(CancellationToken stop)
        {
            var tally = new Tally();
            await Task.WhenAll(loads.Select(load => load.RunAsync(tally, stop)));
            return tally;
        }

        public void Dispose() => Array.ForEach(loads, static load => load.Dispose());
    }

    private sealed class Client(RespConnection connection)
    {
        public RespConnection Connection => connection;

        /// <summary>The numbers of the records that the client's node is the master of; null if the node serves all keys.</summary>
        public int[]? Numbers { get; init; }

        public long SentAt { get; set; }

        public int Commands { get; set; }
    }
}
