using System.Text;
using System.Text.Json;
using Flotilla.Cli.Load;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Load;

/// <summary>A load keeps what its input means, and overwrites nothing on a guess.</summary>
public sealed class Meaning
{
    private const string EtcdKeyA = """{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1}""";
    private const string EtcdKeyB = """{"key":"Yg==","create_revision":3,"mod_revision":3,"version":1}""";
    private const string EtcdRecordC = """{"key":"Yw==","create_revision":4,"mod_revision":4,"version":1,"value":"MQ=="}""";

    private readonly string _dir = Terminal.TempDir();

    [Fact]
    public async Task Each_key_of_a_redis_dump_goes_into_its_database_and_a_vanished_key_into_none()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Set("gone", "kept"u8.ToArray());
        var result = await LoadAsync(server, "dump.json", """
            {"db":0,"key":"config","ttl":-1,"type":"string","value":"production","size":10}
            {"db":1,"key":"config","ttl":-1,"type":"string","value":"staging","size":7}
            {"db":"15","key":"config","ttl":600,"type":"string","value":"test","size":4}
            {"db":0,"key":"gone","ttl":-2,"type":"string","value":"","size":0}
            {"db":0,"key":"none","ttl":-1,"type":"none","value":"","size":0}
            """);
        Assert.Equal((0, 4, "kept"), (result.Exit, server.Count, server.Get("gone")));
        Assert.Equal(("production", "staging"), (server.Get("config"), server.Get("{redis:1}config")));
        Assert.InRange((await SecondsLeftAsync(server, "{redis:15}config"))!.Value, 590, 610);
        Assert.DoesNotContain("not stored", result.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("a.tsv", "a\t1\nb\t2\na\t3\n", "line 3: duplicate key 'a': line 1 has")]
    [InlineData("a.tsv", "a\t\"x \"\"1\"\"\"\na\t3\n", "line 2: duplicate key 'a': line 1 has")]
    [InlineData("a.csv", "db,key,value\n0,a,1\n1,a,3\n", "line 3: duplicate key 'a': line 2 has")]
    [InlineData("a.csv", "key,value,ttl\na,3,60\na,3,\n", "line 3: duplicate key 'a': line 2 has")]
    [InlineData("a.jsonl", "{\"key\":\"a\",\"value\":1}\n{\"keyBase64\":\"YQ==\",\"value\":3}", "line 2: duplicate key 'a': line 1 has")]
    [InlineData("azure.json", """[{"key":"a","label":"prod","value":"1"},{"key":"a","label":"dev","value":"3"}]""",
        "record 2: duplicate key 'a': record 1 has")]
    [InlineData("consul.json", """[{"key":"a","flags":0,"value":"MQ=="},{"key":"a","flags":0,"value":"Mw==","namespace":"x"}]""",
        "record 2: duplicate key 'a': record 1 has")]
    public async Task A_key_with_two_contents_is_refused_until_the_user_decides(string name, string text, string said)
    {
        await using var server = await NodeProxy.StartAsync();
        var refused = await LoadAsync(server, name, text);
        Assert.Equal((1, 0), (refused.Exit, server.Count));
        Assert.Contains(said, refused.Err, StringComparison.Ordinal);
        Assert.Equal(0, (await LoadAsync(server, name, text, "--last-wins")).Exit);
        Assert.Equal("3", server.Get("a"));
    }

    [Fact]
    public async Task An_exact_repetition_is_harmless_and_a_skipped_duplicate_leaves_the_first_value()
    {
        await using var server = await NodeProxy.StartAsync();
        Assert.Equal(0, (await LoadAsync(server, "a.tsv", "a\t1\na\t1\n")).Exit);
        var skipped = await LoadAsync(server, "b.tsv", "b\t1\nb\t2\nc\t3\n", "--skip-bad");
        Assert.Equal((0, "1", "3"), (skipped.Exit, server.Get("b"), server.Get("c")));
        Assert.Contains("line 2: duplicate key 'b'", skipped.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Standard_input_stops_at_a_duplicate_also_when_it_is_resumed()
    {
        await using var server = await NodeProxy.StartAsync();
        string[] arguments = ["load", "-", "--progress-file", Path.Combine(_dir, "progress")];
        const string text = "a\t1\nb\t2\na\t3\nc\t4\n";
        for (var run = 0; run < 2; run++)
        {
            var stopped = await Terminal.RunAsync(arguments, server.Env, text);
            Assert.Equal((1, "1", null), (stopped.Exit, server.Get("a"), server.Get("c")));
            Assert.Contains("line 3: duplicate key 'a': line 1 has", stopped.Err, StringComparison.Ordinal);
        }

        var resumed = await Terminal.RunAsync([.. arguments, "--last-wins"], server.Env, text);
        Assert.Equal((0, "3", "4"), (resumed.Exit, server.Get("a"), server.Get("c")));
    }

    [Fact]
    public void Keys_are_still_found_after_their_table_has_moved_to_a_file()
    {
        using var seen = new SeenKeys(maxMemoryBytes: 16 << 10);
        static InputRecord Record(int key, long line, byte value) => new(line, Encoding.UTF8.GetBytes($"k{key}"), [value]);
        var keys = Enumerable.Range(1, 10_000).ToList();
        Assert.All(keys, key => Assert.Null(seen.Add(Record(key, line: key, value: 1))));
        Assert.All(keys, key => Assert.Null(seen.Add(Record(key, line: 20_000, value: 1))));
        Assert.All(keys, key => Assert.Equal(key, seen.Add(Record(key, line: 20_000, value: 2))));
    }

    [Theory]
    [InlineData("etcd.json", $$"""{"header":{"revision":3},"kvs":[{{EtcdKeyA}},{{EtcdKeyB}}],"count":2}""")]
    [InlineData("-", $$"""{"header":{"revision":3},"kvs":[{{EtcdKeyA}}],"count":1}""")]
    [InlineData("a.csv", "key,value\na,\nb,\n")]
    [InlineData("-", "a\t\nno tab\nb\t\n")]
    public async Task An_export_without_values_overwrites_nothing_unless_the_user_wants_that(string name, string text)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Set("a", "precious"u8.ToArray());
        var refused = await LoadAsync(server, name, text, "--skip-bad");
        Assert.Equal((1, "precious", 1), (refused.Exit, server.Get("a"), server.Count));
        Assert.Contains("the input has keys but no values", refused.Err, StringComparison.Ordinal);
        Assert.Equal(0, (await LoadAsync(server, name, text, "--skip-bad", "--allow-keys-only")).Exit);
        Assert.Equal("", server.Get("a"));
    }

    [Theory]
    [InlineData($$"""{"kvs":[{{EtcdKeyA}},{{EtcdKeyB}},{{EtcdRecordC}}]}""")]
    [InlineData("""[{"key":"a","value":""},{"key":"b","value":""},{"key":"c","value":""}]""")]
    public async Task Empty_values_load_if_the_input_shows_that_they_are_meant(string text)
    {
        await using var server = await NodeProxy.StartAsync();
        Assert.Equal(0, (await LoadAsync(server, "-", text)).Exit);
        Assert.Equal(("", "", 3), (server.Get("a"), server.Get("b"), server.Count));
    }

    [Fact]
    public async Task Only_the_keys_with_a_lease_get_the_TTL_for_leases()
    {
        await using var server = await NodeProxy.StartAsync();
        const string leased = """{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"MQ==","lease":7587}""";
        Assert.Equal(0, (await LoadAsync(server, "etcd.json", $"[{leased},{EtcdRecordC}]", "--lease-ttl", "10m")).Exit);
        Assert.InRange((await SecondsLeftAsync(server, "a"))!.Value, 590, 610);
        Assert.Null(await SecondsLeftAsync(server, "c"));
    }

    [Theory, InlineData(48), InlineData(-48)]
    public async Task The_clock_of_the_loading_machine_changes_no_expiry(int hoursAhead)
    {
        await using var server = await NodeProxy.StartAsync();
        var nowMs = server.Clock.GetUtcNow().ToUnixTimeMilliseconds();
        var text = $"key,value,expiresAtMs\nlive,1,{nowMs + 600_000}\nover,2,{nowMs - 600_000}\n";
        var env = server.Env.With(new WrongClock(server.Clock, TimeSpan.FromHours(hoursAhead)));
        Assert.Equal(0, (await Terminal.RunAsync(["load", "-"], env, text)).Exit);
        Assert.Null(server.Get("over"));
        Assert.InRange((await SecondsLeftAsync(server, "live"))!.Value, 590, 610);
    }

    private static async Task<long?> SecondsLeftAsync(NodeProxy server, string key)
    {
        var record = JsonElement.Parse((await Terminal.RunAsync(["get", key, "--output", "json"], server.Env)).Out);
        var nowMs = server.Clock.GetUtcNow().ToUnixTimeMilliseconds();
        return record.TryGetProperty("expiresAtMs", out var at) ? (at.GetInt64() - nowMs) / 1000 : null;
    }

    /// <summary>Loads a text from a file, or from standard input if the name is <c>-</c>.</summary>
    private Task<CliResult> LoadAsync(NodeProxy server, string name, string text, params string[] flags)
    {
        if (name == "-")
        {
            return Terminal.RunAsync(["load", name, .. flags], server.Env, text);
        }

        var path = Path.Combine(_dir, name);
        File.WriteAllText(path, text);
        return Terminal.RunAsync(["load", path, .. flags], server.Env);
    }
}
