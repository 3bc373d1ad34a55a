using System.Diagnostics;
using System.Globalization;
using Flotilla.Contracts;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Server.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests.Redis;

public sealed class RedisClientTests
{
    private static readonly string Recordings = Path.Combine(WorkTree.Root, "tests", "redis");

    /// <summary>Commands of recorded clients that go on without them.</summary>
    private static readonly string[] Optional = ["client maint_notifications", "sentinel masters"];

    /// <summary>The client is a program in Python, so the node has real sockets.</summary>
    [Fact, Slow]
    public async Task Four_thousand_commands_are_answered_as_by_Redis_but_for_the_known_differences()
    {
        Needs.Program("python3", "python3");
        var folder = Directory.CreateTempSubdirectory("flotilla-redis-");
        string said;
        try
        {
            await using var node = await RealNode.StartAsync(folder, static options => options);
            Assert.Equal(ResultCode.Ok, (await node.Gateway.ScanAsync(new(default, default, 1, 1), CallOptions.Default)).Code);
            said = await CompareAsync(node.Resp!.Value, "--skip") + await CompareAsync(node.RespCluster!.Value, "--only");
        }
        finally
        {
            folder.Delete(recursive: true);
        }

        var known = Path.Combine(Recordings, "differences.txt");
        if (Environment.GetEnvironmentVariable("FLOTILLA_UPDATE") == "1")
        {
            await File.WriteAllTextAsync(known, said, TestContext.Current.CancellationToken);
        }

        Assert.Equal(await File.ReadAllTextAsync(known, TestContext.Current.CancellationToken), said);
    }

    [Fact]
    public void Every_command_of_the_recorded_clients_is_known()
    {
        var unknown = Directory.GetFiles(Path.Combine(Recordings, "clients"))
            .SelectMany(File.ReadAllLines)
            .Where(static line => line.StartsWith("> ", StringComparison.Ordinal))
            .Select(static line => $"{line.ToLowerInvariant()} ".Split(' '))
            .Select(static words => (Name: words[1], Part: words[2]))
            .Distinct()
            .Where(static sent => RedisCommand.Find(System.Text.Encoding.UTF8.GetBytes(sent.Name)) is not { } found
                || (found.Subcommands.Count > 0 && sent.Part.Length > 0
                    && !found.Subcommands.Any(part => part.Name.EndsWith($"|{sent.Part}", StringComparison.Ordinal))))
            .Select(static sent => $"{sent.Name} {sent.Part}");
        Assert.Empty(unknown.Except(Optional, StringComparer.Ordinal));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Commands_that_are_sent_together_are_answered_in_their_order_and_see_each_other()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.RedisToAsync(0);
        var sent = Enumerable.Range(0, 150).Select(static i =>
            RedisConnection.Encode("SET", $"k{i % 50}", $"{i}") + RedisConnection.Encode("GET", $"k{i % 50}")
            + RedisConnection.Encode("APPEND", $"k{i % 50}", "!") + RedisConnection.Encode("GET", $"k{i % 50}"));
        await client.WriteAsync(string.Concat(sent));
        for (var i = 0; i < 150; i++)
        {
            Assert.Equal("+OK", await client.ReadAsync());
            Assert.Equal($"${i}", await client.ReadAsync());
            Assert.Equal($":{i.ToString(CultureInfo.InvariantCulture).Length + 1}", await client.ReadAsync());
            Assert.Equal($"${i}!", await client.ReadAsync());
        }
    }

    [SimulatedFact]
    public async Task No_increment_fails_or_counts_twice_while_a_leader_is_killed()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        const string key = "n";
        var slot = Slot.Of(GatewayText.Bytes(key).Span).Value;
        var shard = cluster[0].Gateway.Status.Shards.First(shard => shard.Ranges.Any(range => range.First <= slot && slot <= range.Last));
        var leader = cluster.LeaderOf(shard.Shard);
        using var client = await cluster.RedisToAsync((leader + 1) % 3);
        for (var i = 1; i <= 30; i++)
        {
            if (i == 10)
            {
                await cluster[leader].KillAsync();
            }

            Assert.Equal($":{i}", await client.CallAsync($"INCR {key}".Split(' ')));
            Assert.Equal($":{i}", await client.CallAsync($"APPEND {{{key}}}a x".Split(' ')));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_transaction_runs_as_a_whole_unless_a_watched_record_has_changed()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        using var other = await cluster.RedisToAsync(0);
        Assert.Equal("+OK", await client.CallAsync("SET {t}a 1".Split(' ')));
        Assert.Equal("+OK", await client.CallAsync("WATCH {t}a {t}none".Split(' ')));
        Assert.Equal("+OK", await client.CallAsync("MULTI"));
        Assert.Equal("+QUEUED", await client.CallAsync("INCR {t}a".Split(' ')));
        Assert.Equal("+QUEUED", await client.CallAsync("HSET {t}h f v".Split(' ')));
        Assert.Equal("+QUEUED", await client.CallAsync("INCR {t}h".Split(' ')));
        Assert.Equal("+QUEUED", await client.CallAsync("PING"));
        Assert.Equal(
            "*[:2 :1 -WRONGTYPE Operation against a key holding the wrong kind of value +PONG]", await client.CallAsync("EXEC"));

        Assert.Equal("+OK", await client.CallAsync("WATCH {t}none".Split(' ')));
        Assert.Equal("+OK", await other.CallAsync("SET {t}none 1".Split(' ')));
        Assert.Equal("+OK", await client.CallAsync("MULTI"));
        Assert.Equal("+QUEUED", await client.CallAsync("SET {t}a lost".Split(' ')));
        Assert.Equal("_", await client.CallAsync("EXEC"));
        Assert.Equal("$2", await client.CallAsync("GET {t}a".Split(' ')));

        Assert.Equal("+OK", await client.CallAsync("MULTI"));
        Assert.Equal("+QUEUED", await client.CallAsync("SET a 1".Split(' ')));
        Assert.Equal("+QUEUED", await client.CallAsync("SET b 1".Split(' ')));
        Assert.Equal("*[+OK +OK]", await client.CallAsync("EXEC"));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task An_MSET_in_one_slot_is_one_write_and_may_be_long()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK", await client.CallAsync("MSET {t}a 1 {t}b 2".Split(' ')));
        var page = await cluster[0].Gateway.GetManyAsync([GatewayText.Bytes("{t}a"), GatewayText.Bytes("{t}b")], CallOptions.Default);
        Assert.Equal(page.Records[0].Version, page.Records[1].Version);
        Assert.Equal("*[$2 _ $1 $2]", await client.CallAsync("MGET {t}b {t}none {t}a {t}b".Split(' ')));
        Assert.Equal(":2", await client.CallAsync("DEL {t}a {t}none {t}b {t}a".Split(' ')));

        var (keys, text) = (Enumerable.Range(0, 6).Select(static i => $"{{t}}{i}").ToArray(), new string('x', 1 << 20));
        Assert.Equal("+OK", await client.CallAsync(["MSET", .. keys.SelectMany(key => new[] { key, text })]));
        Assert.Equal($"*[{string.Join(' ', keys.Select(_ => $"${text}"))}]", await client.CallAsync(["MGET", .. keys]));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_scan_tells_every_key_at_any_node_while_slots_move_and_a_node_dies()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var clients = await Task.WhenAll(Enumerable.Range(0, 3).Select(i => cluster.RedisToAsync(i)));
        var keys = Enumerable.Range(0, 300).Select(static i => $"s:{i}").Order(StringComparer.Ordinal).ToArray();
        Assert.Equal("+OK", await clients[0].CallAsync(["MSET", .. keys.SelectMany(static key => new[] { key, "v" })]));
        var found = new List<string>();
        for (var (page, cursor) = (0, "0"); page == 0 || cursor != "0"; page++)
        {
            if (page == 5)
            {
                await cluster[0].AddShardAsync(4);
            }

            if (page == 30)
            {
                await cluster[2].KillAsync(); // It has made the last cursor but one.
            }

            var words = await clients[page < 29 ? page % 3 : page % 2].CallWordsAsync($"SCAN {cursor} MATCH s:* COUNT 7");
            cursor = words[0];
            found.AddRange(words.Skip(1));
            await Claim.PassAsync(0.15);
        }

        Assert.NotEqual(0, cluster[0].StatusOf(4).SlotCount());
        Assert.Equal(keys, found, StringComparer.Ordinal);
        Assert.StartsWith("-ERR invalid cursor", await clients[0].CallAsync("SCAN 12345".Split(' ')), StringComparison.Ordinal);
        Array.ForEach(clients, static client => client.Dispose());
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData(ShardMode.Quorum, "quorum")]
    [InlineData(ShardMode.Async, "async")]
    public async Task What_a_mode_cannot_do_is_an_error_that_names_it(ShardMode mode, string name)
    {
        var cluster = await SimulatedCluster.StartAsync(1, change: options => options with { Mode = mode });
        await Claim.WithinAsync(1, () => cluster[0].Gateway.Status.Shards.All(static shard => shard.IsOpen), "the mode has begun");
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK", await client.CallAsync("SET a 1".Split(' ')));
        Assert.Equal("$1", await client.CallAsync("GET a".Split(' ')));
        Assert.Equal("+OK", await client.CallAsync("MSET {t}a 1 {t}b 2".Split(' ')));
        Assert.Equal("*[$1 $2]", await client.CallAsync("MGET {t}a {t}b".Split(' ')));
        Assert.Equal(":0", await client.CallAsync("WAIT 1 0".Split(' ')));
        foreach (var command in new[] { "INCR a", "SET a 2 NX", "APPEND a 1", "HSET h f v", "DEL a" })
        {
            Assert.Matches($"^-ERR .*mode.* {name}", await client.CallAsync(command.Split(' ')));
        }

        Assert.Equal("_", await client.CallAsync("GET a".Split(' ')));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Reads_of_hashes_in_a_pipeline_see_the_writes_before_them_and_not_those_behind()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        (string Command, string Reply)[] steps =
        [
            ("HGET h f", "_"), ("HSET h f 1", ":1"), ("HGET h f", "$1"), ("HMGET h g f", "*[_ $1]"), ("HSET h f 2", ":0"),
            ("HGET h f", "$2"), ("TYPE h", "+hash"), ("DEL h", ":1"), ("HLEN h", ":0"),
            ("SET z abc", "+OK"), ("INCR z", "-ERR value is not an integer or out of range"), ("SET z 1", "+OK"), ("STRLEN z", ":1"),
        ];
        await client.WriteAsync(string.Concat(steps.Select(static step => step.Command + "\r\n")));
        foreach (var (command, reply) in steps)
        {
            Assert.Equal((command, reply), (command, await client.ReadAsync()));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Http_shows_the_fields_of_a_hash_and_the_text_of_a_string()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal(":2", await client.CallAsync("HSET", "user:1", "name", "Ada", "age", "36"));
        Assert.Equal("+OK", await client.CallAsync("SET", "user:2", "Bob"));
        using var http = cluster.HttpTo(0);
        var hash = await http.GetStringAsync("/kv/user:1");
        Assert.StartsWith("""{"key":"user:1","value":"{\"name\":\"Ada\",\"age\":\"36\"}","type":"hash",""", hash, StringComparison.Ordinal);
        var text = await http.GetStringAsync("/kv/user:2");
        Assert.StartsWith("{\"key\":\"user:2\",\"value\":\"Bob\",\"version\"", text, StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "59")]
    public async Task A_request_of_a_web_page_ends_the_connection()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        await client.WriteAsync("POST / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\nSET a 1\r\n");
        Assert.StartsWith("-ERR unknown command 'POST'", await client.ReadAsync(), StringComparison.Ordinal);
        Assert.Null(await client.ReadAsync());
        using var later = await cluster.RedisToAsync(0);
        Assert.Equal("_", await later.CallAsync("GET a".Split(' ')));
    }

    private static async Task<string> CompareAsync(HostPort server, string choice)
    {
        using var compare = Process.Start(new ProcessStartInfo(
            "python3", [Path.Combine(Recordings, "compare.py"), server.Host, $"{server.Port}", choice, "cluster"])
        {
            RedirectStandardOutput = true,
            UseShellExecute = false,
        })!;
        return await compare.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
    }
}
