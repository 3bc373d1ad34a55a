namespace Flotilla.Node.Tests.Redis;

public sealed class ClusterPortTests
{
    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Each_key_has_one_master_and_another_one_once_that_is_dead()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var hosts = cluster.Running.Select(i => $"{cluster[i].Host.Address}").ToArray();
        var clients = await Task.WhenAll(cluster.Running.Select(i => cluster.RedisToAsync(i, isCluster: true)));
        var slots = await clients[0].CallAsync("CLUSTER", "SLOTS");
        Assert.Equal(slots, await clients[1].CallAsync("CLUSTER", "SLOTS"));
        Assert.Contains("cluster_state:ok", await clients[0].CallAsync("CLUSTER", "INFO"), StringComparison.Ordinal);

        var masters = new List<int>();
        for (var i = 0; i < 60; i++)
        {
            masters.Add(await SetAsync(from: i % 3, $"k{i}"));
        }

        // Clients ask every master, and add up the answers.
        for (var node = 0; node < 3; node++)
        {
            var own = Enumerable.Range(0, 60).Where(i => masters[i] == node).Select(static i => $"k{i}")
                .Order(StringComparer.Ordinal).ToArray();
            Assert.NotEmpty(own);
            Assert.Equal(own, await clients[node].CallWordsAsync("KEYS *"));
            Assert.Equal($":{own.Length}", await clients[node].CallAsync("DBSIZE"));
        }

        var key = $"k{masters.IndexOf(2)}";
        var slot = (await clients[0].CallAsync("CLUSTER", "KEYSLOT", key))![1..];
        Assert.Equal([key], await clients[2].CallWordsAsync($"CLUSTER GETKEYSINSLOT {slot} 5"));
        Assert.Equal(":1", await clients[2].CallAsync("CLUSTER", "COUNTKEYSINSLOT", slot));
        Assert.Equal(":0", await clients[0].CallAsync("CLUSTER", "COUNTKEYSINSLOT", slot));

        var moved = $"-MOVED {slot} {cluster[2].Options.RespCluster}";
        foreach (var (command, reply) in new[]
        {
            ("ASKING", "+OK"), ($"GET {key}", "$v"), ($"GET {key}", moved), ("READONLY", "+OK"), ($"GET {key}", "$v"),
            ($"INCR {key}", moved), ("READWRITE", "+OK"), ("MULTI", "+OK"), ($"SET {key} lost", moved),
            ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),

            // A WATCH that was sent elsewhere stops only a transaction of its slot. With ASKING it is as if the slot had come back.
            ($"WATCH {key}", moved), ("MULTI", "+OK"), ($"SET k{masters.IndexOf(0)} v", "+QUEUED"), ("EXEC", "*[+OK]"),
            ($"WATCH {key}", moved), ("ASKING", "+OK"), ("MULTI", "+OK"), ($"SET {key} lost", "+QUEUED"), ("EXEC", "_"),

            // The slot leaves after WATCH. The usual text would make ioredis repeat the transaction at the other node, unguarded.
            ("ASKING", "+OK"), ($"WATCH {key}", "+OK"), ("MULTI", "+OK"), ($"SET {key} lost", moved),
            ("EXEC", "-EXECABORT Transaction discarded because of: a command has failed since WATCH"),
        })
        {
            Assert.Equal(reply, await clients[0].CallAsync(command.Split(' ')));
        }

        await cluster[2].KillAsync();
        await Claim.WithinAsync(
            0.6,
            async () => !(await clients[0].CallAsync("CLUSTER", "SLOTS") + await clients[1].CallAsync("CLUSTER", "SLOTS"))
                .Contains(hosts[2], StringComparison.Ordinal),
            "the dead node has no slots");
        Assert.DoesNotContain($"{hosts[2]}:7000@0 ", await clients[0].CallAsync("CLUSTER", "NODES"), StringComparison.Ordinal);
        Assert.NotEqual(2, await SetAsync(from: 1, key));
        Array.ForEach(clients, static client => client.Dispose());

        // Follows one redirect at most, and returns the master.
        async Task<int> SetAsync(int from, string key)
        {
            var reply = await clients[from].CallAsync("SET", key, "v");
            if (reply!.Split(' ', ':') is ["-MOVED", _, var host, _])
            {
                from = Array.IndexOf(hosts, host);
                reply = await clients[from].CallAsync("SET", key, "v");
            }

            Assert.Equal("+OK", reply);
            return from;
        }
    }
}
