using System.Diagnostics;
using System.Text;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Bench.Scenarios;

/// <summary>How fast a shard that is larger than memory is transferred.</summary>
internal static class ShippingScenarios
{
    private const string DatabasePrefix = "{redis:1}";
    private const int FullLoadClients = 50;

    public static IEnumerable<Scenario> All =>
    [
        new("shipping", "a new replica and a new shard, without clients", IdleAsync)
        {
            Setup = Setup.Fresh("--memory 512MiB"),
            Options = "--nodes 2 --records 600000 --value-bytes 1024 --rounds 1",
        },
        new("backups", "a full backup, an incremental one after 1 % has changed, and a restore", BackUpAsync)
        {
            Setup = Setup.Fresh("--memory 512MiB"),
            Options = "--records 600000 --value-bytes 1024 --rounds 1",
        },
        new("shipping-busy", "how many records a new shard gets beside a few clients", BusyAsync)
        {
            Setup = Setup.Fresh("--shards 1 --memory 512MiB"),
            Options = "--clients 4 --records 2000000 --value-bytes 100 --seconds 15 --rounds 1",
        },
        new("database-move", "SET while its Redis database moves to another shard; 15 GB of disk", MoveDatabaseAsync)
        {
            Setup = Setup.Fresh("--shards 2 --memory 1GiB"),
            Options = "--clients 8 --records 1048576 --value-bytes 1024 --seconds 5 --rounds 1",
        },
        new("database-kills", "the same move, while the source's leader is killed after each period", KillLeadersAsync)
        {
            Setup = Setup.Fresh("--shards 2 --memory 1GiB"),
            Options = "--clients 8 --records 1048576 --value-bytes 1024 --seconds 90 --rounds 1",
        },
    ];

    private static async Task IdleAsync(Trial trial)
    {
        var nodes = trial.Nodes;
        await trial.FillAsync();
        await TimeAsync(trial, "a new replica", async () =>
        {
            var node = await nodes.JoinAsync();
            await UntilKeysAsync(trial, node, "the new replica");
        });

        await TimeAsync(trial, "a new shard, with the purge", async () =>
        {
            await ChangeScenarios.AddShardAsync(nodes);
            await UntilKeysAsync(trial, nodes.Servers[0], "the purge");
        });
    }

    /// <summary>
    /// Times a step, after waiting for earlier compactions to finish. Bytes that compactions read are counted separately.
    /// </summary>
    private static async Task TimeAsync(Trial trial, string step, Func<Task> work)
    {
        var compacted = -1.0;
        while (CompactedMiB() > compacted)
        {
            compacted = CompactedMiB();
            await Task.Delay(TimeSpan.FromSeconds(2));
        }

        var read = ReadMiB();
        await trial.TimeAsync(step, work);
        trial.Report(step, new Figure("read MiB", ReadMiB() - read), new Figure("compacted MiB", CompactedMiB() - compacted));

        double CompactedMiB() => trial.Nodes.Servers.Sum(static server => server.Process.CompactedMiB);

        double ReadMiB() => trial.Nodes.Servers.Sum(static server => server.Process.ReadMiB) - CompactedMiB();
    }

    private static async Task BackUpAsync(Trial trial)
    {
        var nodes = trial.Nodes;
        var folder = nodes.Workspace.NewFolder() + "/";
        await trial.FillAsync();
        await trial.TimeAsync("full", () => nodes.RunAsync("backup", folder));
        await trial.SendAllAsync(Commands.ForEach($"SET key:<{trial.Records}> {trial.RandomValue}", trial.Records / 100));
        await trial.TimeAsync("incremental", () => nodes.RunAsync("backup", folder, "--incremental"));

        using var empty = new NodeCluster(nodes.Workspace, nodes.Build, nodes.Servers.Count, nodes.Settings);
        nodes.Dispose();
        await empty.StartAsync();
        await Task.WhenAll("abcdef".Select(key => empty.RunAsync("del", $"probe-{key}")));
        var clock = Stopwatch.StartNew();
        await empty.RunAsync("restore", folder);
        trial.Report("restore", new Figure("s", clock.Elapsed.TotalSeconds));
    }

    private static async Task BusyAsync(Trial trial)
    {
        var nodes = trial.Nodes;
        await trial.FillAsync();
        var writes = $"SET key:<10000> {trial.RandomValue}";
        trial.Report($"{FullLoadClients} clients", await trial.MeasureAsync(new Commands(writes, FullLoadClients)));
        using var clients = await RespLoad.OpenAsync(nodes, new Commands(writes, trial.Clients));
        trial.Report("before", await trial.MeasureAsync(clients));
        var moved = 0.0;
        var during = await trial.MeasureAsync(clients, async () =>
        {
            await nodes.GetAsync(nodes.Servers[0], "/addshard?shardID=2");
            await nodes.UntilAsync("the first records", async () => await MovedAsync() > 0);
            var before = await MovedAsync();
            await Task.Delay(trial.Duration);
            moved = await MovedAsync() - before;
        });
        trial.Report("slots move", during, new Figure("moved a second", moved / trial.Duration.TotalSeconds));

        async Task<double> MovedAsync() =>
            (await Task.WhenAll(nodes.Servers.Select(node => nodes.MetricAsync(node, "flotilla_moved_records_total")))).Sum();
    }

    private static async Task MoveDatabaseAsync(Trial trial)
    {
        var source = await FillDatabaseAsync(trial);
        using var clients = await OpenWritersAsync(trial);
        await ChangeScenarios.AroundAsync(trial, clients, "move", async () =>
        {
            await trial.Nodes.RunAsync("remove-shard", $"{source}");
            await trial.Nodes.UntilAsync("the move", () => HasLeftAsync(trial.Nodes, source), minutes: 120);
        });
        CheckDatabase(trial);
    }

    private static async Task KillLeadersAsync(Trial trial)
    {
        var source = await FillDatabaseAsync(trial);
        var kills = 0;
        await trial.TimeAsync("move", async () =>
        {
            await trial.Nodes.RunAsync("remove-shard", $"{source}");
            while (await WriteAndKillAsync(trial, source) is { } killed)
            {
                kills++;
                killed.StartAgain();
                await trial.Nodes.UntilReadyAsync();
            }
        });
        trial.Report("move", new Figure("kills", kills));
        CheckDatabase(trial);
    }

    /// <summary>
    /// Writes for one period, then kills the leader of the source shard. Returns null if the database's move finished before that.
    /// </summary>
    private static async Task<Server?> WriteAndKillAsync(Trial trial, int source)
    {
        var nodes = trial.Nodes;
        using var clients = await OpenWritersAsync(trial);
        using var stop = new CancellationTokenSource();
        var writing = clients.RunAsync(stop.Token);
        var period = Task.Delay(trial.Duration);
        await nodes.UntilAsync("the move", async () => period.IsCompleted || await HasLeftAsync(nodes, source), minutes: 120);
        if (writing.IsFaulted)
        {
            await writing;
        }

        var owner = await OwnerAsync(nodes);
        var leader = owner?.Id == source ? nodes.Servers.Single(node => node.Name == owner.Leader) : null;
        leader?.Process.Dispose();
        await stop.CancelAsync();
        await Task.WhenAny(writing); // The kill may have closed their connections.
        return leader;
    }

    /// <summary>Returns the database's shard.</summary>
    private static async Task<int> FillDatabaseAsync(Trial trial)
    {
        await trial.SendAllAsync(Commands.ForEach($"SET key:<i> {trial.RandomValue}", trial.Records) with { Databases = [1] });
        return (await OwnerAsync(trial.Nodes))!.Id;
    }

    private static Task<ILoad> OpenWritersAsync(Trial trial) =>
        RespLoad.OpenAsync(trial.Nodes, new Commands($"SET key:<{trial.Records}> {trial.RandomValue}", trial.Clients) { Databases = [1] });

    private static async Task<bool> HasLeftAsync(NodeCluster nodes, int source) =>
        await OwnerAsync(nodes) is { } owner && owner.Id != source;

    private static async Task<ShardDocument?> OwnerAsync(NodeCluster nodes)
    {
        var slot = KeySlot.Of(Encoding.UTF8.GetBytes(DatabasePrefix));
        return (await nodes.ShardsAsync()).FirstOrDefault(shard => shard.Ranges.Any(range => range[0] <= slot && slot <= range[1]));
    }

    private static void CheckDatabase(Trial trial)
    {
        using var connection = trial.Nodes.Connect(trial.Nodes.Servers[0]);
        connection.Call("SELECT 1");
        var keys = int.Parse(connection.Call("DBSIZE").TrimStart(':'));
        if (keys != trial.Records)
        {
            throw new InvalidDataException($"the database has {keys:N0} of {trial.Records:N0} keys");
        }
    }

    // The cluster has a few keys of its own, which show that it serves.
    private static Task UntilKeysAsync(Trial trial, Server node, string what) => trial.Nodes.UntilAsync(
        what, async () => await trial.Nodes.MetricAsync(node, "flotilla_shard_keys") - trial.Records is >= 0 and < 100, minutes: 120);
}
