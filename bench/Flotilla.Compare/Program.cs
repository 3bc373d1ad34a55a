using System.Globalization;
using Flotilla.Client;
using Flotilla.Compare;
using Flotilla.Contracts;

// Creates the load for bench/compare.sh, with the same loop, keys and values for every system.
//   Flotilla.Compare SYSTEM HOST:PORT,… PID,… SECONDS CLIENTS…    measures puts and gets; prints a line for each point
//   Flotilla.Compare SYSTEM HOST:PORT,… PID,… SECONDS load        measures a load of many records
//   Flotilla.Compare SYSTEM HOST:PORT,… PID,… SECONDS run COMMAND…   measures Redis commands (CommandConnection.cs), with 50 clients
//   Flotilla.Compare transfers HOST:PORT,… PID,… HOST:PORT,… PID,… ROUNDS SECONDS   compares transactions of Flotilla and etcd
//   Flotilla.Compare report < LINES                               prints the medians as tables
// SYSTEM is an id of Report.cs. For Redis the first address must be the master; for Flotilla the addresses are those of HTTP.
// The PIDs are those of the servers.
const int LoadClients = 16;
if (args is ["report"])
{
    var lines = Console.In.ReadToEnd().Split('\n', StringSplitOptions.RemoveEmptyEntries);
    new Report([.. lines.Select(Measurement.Parse)], Console.Out).Write();
    return 0;
}

if (args is ["transfers", var nodes, var nodePids, var members, var memberPids, var rounds, var seconds])
{
    await Transfers.CompareAsync(
        nodes, Pids(nodePids), Addresses(members), Pids(memberPids), Number(rounds), TimeSpan.FromSeconds(Number(seconds)));
    return 0;
}

if (args.Length < 5)
{
    Console.Error.WriteLine("usage: Flotilla.Compare SYSTEM HOST:PORT,… PID,… SECONDS CLIENTS…|load; Flotilla.Compare report < LINES");
    return 2;
}

var system = args[0];
var endpoints = Addresses(args[1]);
var pids = Pids(args[2]);
var time = TimeSpan.FromSeconds(double.Parse(args[3], CultureInfo.InvariantCulture));
if (system == "etcd-leader")
{
    endpoints = [await EtcdConnection.LeaderAsync(endpoints)];
}
else if (system is "flotilla" or "flotilla-leader" or "flotilla-resp" or "flotilla-resp-all" or "flotilla-resp-lease")
{
    using var asker = new FlotillaClient(new FlotillaClientOptions { Endpoints = endpoints });
    var config = (await asker.ConfigAsync()).Document ?? throw new IOException("the nodes do not answer");
    var leader = config.Shards.GroupBy(static shard => shard.Leader, StringComparer.Ordinal).MaxBy(static led => led.Count())!.Key;
    endpoints = [.. config.Nodes
        .Where(node => system is "flotilla" or "flotilla-resp-all" || node.Id == leader)
        .Select(node => Address(system.Contains("resp", StringComparison.Ordinal) ? node.Resp! : node.Rpc!))];
}

var speaksRedis = system is "redis" or "garnet" or "flotilla-resp" or "flotilla-resp-all" or "flotilla-resp-lease";

if (args[4] == "run")
{
    foreach (var words in args[5..].Select(static command => command.Split(' ')))
    {
        await MeasureAsync(Operation.Put, 50, words);
    }

    return 0;
}

// Warms up first: fills caches, and compiles code in client and server.
if (args[4] == "load")
{
    await WithAsync(LoadClients, loop => loop.RunAsync(Operation.Load, TimeSpan.FromSeconds(1)));
    await MeasureAsync(Operation.Load, LoadClients);
    return 0;
}

await WithAsync(64, async loop =>
{
    await loop.FillAsync();
    await loop.RunAsync(Operation.Put, TimeSpan.FromSeconds(3));
    await loop.RunAsync(Operation.Get, TimeSpan.FromSeconds(1.5));
    foreach (var operation in speaksRedis ? [Operation.Put16, Operation.Get16] : Array.Empty<Operation>())
    {
        await loop.RunAsync(operation, TimeSpan.FromSeconds(1.5));
    }
});
foreach (var operation in new[] { Operation.Put, Operation.Get, Operation.Put16, Operation.Get16 }.Take(speaksRedis ? 4 : 2))
{
    foreach (var count in args[4..].Select(Number))
    {
        await MeasureAsync(operation, count);
    }
}

return 0;

static HostPort Address(string text) =>
    HostPort.TryParse(text, out var address, out var problem) ? address : throw new FormatException(problem);

static HostPort[] Addresses(string list) => [.. list.Split(',').Select(Address)];

static int[] Pids(string list) => [.. list.Split(',').Select(Number)];

static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);

Task MeasureAsync(Operation operation, int count, string[]? words = null) => WithAsync(count, async loop =>
{
    await loop.RunAsync(operation, time / 6);
    var before = ServerUse.Of(pids);
    var result = await loop.RunAsync(operation, time);
    var after = ServerUse.Of(pids);
    var done = (double)result.Milliseconds.Count * ClosedLoop.RecordsOf(operation);
    Console.WriteLine(new Measurement(
        system,
        words is [var name, var key, ..] ? $"{name} {key}" : operation.ToString().ToLowerInvariant(),
        count,
        done / result.Seconds,
        result.At(0.5),
        result.At(0.99),
        (after.CpuMicroseconds - before.CpuMicroseconds) / done,
        after.SwitchesSince(before) / done,
        result.Errors));
}, words);

async Task WithAsync(int count, Func<ClosedLoop, Task> run, string[]? words = null)
{
    var connections = await ConnectAsync(count);
    await run(new ClosedLoop([.. connections.Select(one => words is null ? one : new CommandConnection((RedisConnection)one, words))]));
    foreach (var connection in connections)
    {
        connection.Dispose();
    }
}

async Task<IConnection[]> ConnectAsync(int count)
{
    var each = Enumerable.Range(0, count);
    switch (system)
    {
        case var _ when speaksRedis:
            return await Task.WhenAll(each.Select(async i => (IConnection)await RedisConnection.OpenAsync(
                endpoints[system == "flotilla-resp-all" ? i % endpoints.Length : 0], waits: system == "redis")));
        case "flotilla-http" or "flotilla-auto":
            var client = new FlotillaClient(new FlotillaClientOptions
            {
                Endpoints = endpoints,
                DirectRouting = true,
                ExactlyOnce = false,
                AutoBatch = system == "flotilla-auto",
                MaxIdleConnections = count + 8,
            });
            return [.. each.Select(_ => new FlotillaHttpConnection(client))];
        case "flotilla-client":
            var plain = new FlotillaClient(new FlotillaClientOptions { Endpoints = endpoints });
            return [.. each.Select(_ => new FlotillaHttpConnection(plain))];
        case "flotilla-database":
            var database = FlotillaDatabase.Connect(args[1]);
            return [.. each.Select(_ => new FlotillaDatabaseConnection(database))];
        case "stackexchange":
            var redis = await StackExchange.Redis.ConnectionMultiplexer.ConnectAsync($"{endpoints[0]}");
            return [.. each.Select(_ => new StackExchangeConnection(redis))];
        default:
            var channels = RpcConnection.Channels(endpoints, count);
            return system is "flotilla" or "flotilla-leader"
                ? [.. each.Select(i => new FlotillaRpcConnection(channels, i))]
                : [.. each.Select(i => new EtcdConnection(channels, i))];
    }
}
