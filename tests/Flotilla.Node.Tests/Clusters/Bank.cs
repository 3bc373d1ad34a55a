using System.Globalization;
using System.Net.Http.Json;
using Flotilla.Contracts.Http;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Backups;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Transfers between accounts whose total is 0, and backups of them.</summary>
internal static class Bank
{
    public static readonly string[] Accounts = SlotShares.StoredKeys(24);

    /// <summary>Writes all accounts, and changes no balance.</summary>
    public static async Task TouchAllAsync(this WholeNode node)
    {
        var all = Command.Atomic([.. Accounts.Select(static key => Command.Increment(Bytes(key), 0))]);
        Assert.Equal(ResultCode.Ok, (await node.Gateway.ExecuteAsync(all, CallOptions.Default)).Result.Code);
    }

    public static Task<Answer> TransferAsync(this IGateway gateway, string from, string to, int amount) => gateway.ExecuteAsync(
        Command.Atomic([Command.Increment(Bytes(from), -amount), Command.Increment(Bytes(to), amount)]), CallOptions.Default).AsTask();

    /// <summary>Transfers without a pause until a task ends. None may fail. Returns the time of the slowest.</summary>
    public static async Task<TimeSpan> TransferDuringAsync(this WholeNode node, Task task, int clients = 3) =>
        (await Task.WhenAll(Enumerable.Range(0, clients).Select(async client =>
        {
            var (random, slowest) = (new Random(client), TimeSpan.Zero);
            while (!task.IsCompleted)
            {
                var (pair, begun) = (random.GetItems(Accounts, 2), SimulatedProcess.Running.GetTimestamp());
                Assert.Equal(ResultCode.Ok, (await node.Gateway.TransferAsync(pair[0], pair[1], random.Next(1, 1000))).Result.Code);
                slowest = new[] { slowest, SimulatedProcess.Running.GetElapsedTime(begun) }.Max();
            }

            await task;
            return slowest;
        }))).Max();

    public static string AccountIn(this WholeNode node, int shard) => Accounts.First(
        key => Slot.Of(Bytes(key).Span).Value is var slot && node.StatusOf(shard)!.Ranges.Any(r => r.First <= slot && slot <= r.Last));

    public static async Task<BackupViewDocument> CreateSnapshotAsync(this HttpClient http)
    {
        using var answer = await http.PostAsync("/backup", null);
        Assert.True(answer.IsSuccessStatusCode, await answer.Content.ReadAsStringAsync());
        return (await answer.Content.ReadFromJsonAsync(DocumentsJson.Default.BackupViewDocument))!;
    }

    /// <summary>Reads a backup snapshot from the last running node of each shard, checks its total, and releases the snapshot.</summary>
    public static async Task<Dictionary<string, long>> RestoreAsync(this SimulatedCluster cluster, BackupViewDocument snapshot)
    {
        var balances = new List<KeyValuePair<string, long>>();
        foreach (var (shard, nodes) in snapshot.Shards)
        {
            var node = cluster.Running.Last(node => nodes.Contains(SimulatedCluster.Id(node).Value, StringComparer.Ordinal));
            balances.AddRange(await cluster.BalancesAsync(node, $"/backup?shard={shard}&view={snapshot.View}"));
        }

        Assert.Equal((Accounts.Length, 0), (balances.Count, balances.Sum(static account => account.Value)));
        using var http = cluster.HttpTo(cluster.Running.First());
        (await http.DeleteAsync($"/backup?view={snapshot.View}")).EnsureSuccessStatusCode();
        return new(balances, StringComparer.Ordinal);
    }

    public static async Task<Dictionary<string, long>> BalancesAsync(this SimulatedCluster cluster, int node, string path)
    {
        using var http = cluster.HttpTo(node);
        using var answer = await http.GetAsync(path);
        var frames = new BackupFrameReader(await answer.EnsureSuccessStatusCode().Content.ReadAsStreamAsync());
        var balances = new Dictionary<string, long>(StringComparer.Ordinal);
        var image = ImageReader.Passing(
            (key, value, _, _) => balances[Text(key.ToArray())] = long.Parse(value, CultureInfo.InvariantCulture));
        while (await frames.ReadAsync(default) is { } frame)
        {
            if (frame.Kind == BackupFrameKind.Block)
            {
                image.Read(frame.Content);
            }
        }

        return balances
            .Where(account => image.OwnedEpochs.Slots.Contains(Slot.Of(Bytes(account.Key).Span)))
            .ToDictionary(StringComparer.Ordinal);
    }
}
