using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Help, unknown words, and the sources of settings.</summary>
public sealed class Usage
{
    [Theory]
    [InlineData("kv.example", null)]
    [InlineData("kv.example:8001", "kv.example:8001")]
    [InlineData("http://kv.example", "kv.example:80")]
    [InlineData("https://kv.example/", "kv.example:443")]
    [InlineData("https://kv.example:8001,https://[::1]", "kv.example:8001,[::1]:443")]
    [InlineData("https://kv.example,http://kv.example", null)]
    [InlineData("https://", null)]
    public void An_endpoint_without_a_port_has_the_usual_one_of_its_URL(string text, string? endpoints) =>
        Assert.Equal(endpoints, Readers.Endpoints(text, out var read, out _) ? string.Join(',', read) : null);

    [Theory]
    [InlineData("puut", "put")]
    [InlineData("stauts", "status")]
    [InlineData("restroe", "restore")]
    [InlineData("stat", "status")]
    [InlineData("set", "put")]
    [InlineData("delete", "del")]
    [InlineData("ls", "scan")]
    [InlineData("frobnicate", null)]
    public async Task An_unknown_command_is_a_usage_error_with_a_suggestion(string word, string? suggested)
    {
        var result = await Terminal.RunAsync(word, "x");
        Assert.Equal(2, result.Exit);
        Assert.Contains($"no command '{word}'", result.Err, StringComparison.Ordinal);
        Assert.Equal(suggested is not null, result.Err.Contains($"did you mean '{suggested ?? "nothing"}'", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("FILE is needed", "load")]
    [InlineData("KEY is needed", "get")]
    [InlineData("PORT is needed", "worker")]
    [InlineData("HOST:RPC is needed", "add-node n4")]
    [InlineData("a number from 1 to 1048576 is needed, not 'four'", "add-shard four")]
    [InlineData("--ttl needs a value: TIME", "put k v --ttl")]
    [InlineData("'w' is one word too many", "put k v w")]
    [InlineData("no flag '--tll'; did you mean '--ttl'?", "put --tll 5 k v")]
    [InlineData("no flag '--tll'; did you mean '--ttl'?", "put k v --tll=5")]
    [InlineData("no flag '--stal'; did you mean '--stale'?", "get --stal k")]
    [InlineData("no flag '--node'; did you mean '--nodes'?", "dev --node 3")]
    [InlineData("no flag '--data'; did you mean '--data-dir'?", "dev --data x")]
    [InlineData("no flag '-x'. To use it as it stands, write -- before it", "del -x")]
    public async Task What_is_missing_or_misspelt_is_named(string said, string line)
    {
        var result = await Terminal.RunAsync(line.Split(' '));
        Assert.Equal((2, ""), (result.Exit, result.Out));
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
        Assert.DoesNotContain("System.", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Help_and_version_are_words_as_well()
    {
        Assert.Equal(await Terminal.RunAsync("put", "--help"), await Terminal.RunAsync("help", "put"));
        Assert.Equal(await Terminal.RunAsync("--version"), await Terminal.RunAsync("version"));
    }

    [Fact]
    public async Task No_command_at_all_shows_help_and_is_a_usage_error()
    {
        var result = await Terminal.RunAsync();
        Assert.Equal((2, ""), (result.Exit, result.Out));
        Assert.Contains("flotilla dev", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Every_command_has_help_with_examples_and_no_example_is_wrong()
    {
        Assert.Equal(0, (await Terminal.RunAsync("--help")).Exit);
        foreach (var command in CommandList.Make())
        {
            var help = await Terminal.RunAsync(command.Name, "-h");
            Assert.Equal((0, ""), (help.Exit, help.Err));
            Assert.Contains("Examples:", help.Out, StringComparison.Ordinal);
            Assert.NotEmpty(command.Examples);
            Assert.All(
                command.Examples.Where((_, i) => i % 2 == 0),
                e => Assert.Contains("flotilla " + command.Name, e, StringComparison.Ordinal));
            Assert.All(command.Flags, f => Assert.False(string.IsNullOrWhiteSpace(f.Help)));
        }
    }

    [Fact]
    public async Task The_version_is_shown()
    {
        var result = await Terminal.RunAsync("--version");
        Assert.Equal(0, result.Exit);
        Assert.Matches("^flotilla [0-9]+\\.[0-9]+\\.[0-9]+\n$", result.Out);
    }

    [Fact]
    public async Task A_flag_beats_the_environment_and_the_environment_beats_the_file()
    {
        var file = Path.Combine(Terminal.TempDir(), "flotilla.json");
        await File.WriteAllTextAsync(file,
        """{ "shards": 4, "replicas": 5, "forward": false, "dataDir": "from-file", "mode": "raft", /* a comment */ "insecure": true }""",
        TestContext.Current.CancellationToken);
        string[] arguments = ["node", "--node-id", "A", "--http", "127.0.0.1:1", "--rpc", "127.0.0.1:2", "--config", file];
        var fromFile = (await Terminal.RunAsync(arguments)).Node!;
        Assert.Equal(
            (4, 5, false, "from-file", true),
            (fromFile.Shards, fromFile.Replicas, fromFile.Forward, fromFile.DataDir, fromFile.Insecure));
        Env env = new() { ["FLOTILLA_SHARDS"] = "6", ["FLOTILLA_DATA_DIR"] = "from-env", ["FLOTILLA_INSECURE"] = "off" };
        var fromEnv = (await Terminal.RunAsync(arguments, env)).Node!;
        Assert.Equal((6, 5, "from-env", false), (fromEnv.Shards, fromEnv.Replicas, fromEnv.DataDir, fromEnv.Insecure));
        var fromFlag = (await Terminal.RunAsync([.. arguments, "--shards", "7", "--insecure"], env)).Node!;
        Assert.Equal((7, true), (fromFlag.Shards, fromFlag.Insecure));
        env["FLOTILLA_CONFIG"] = file;
        Assert.Equal(5, (await Terminal.RunAsync(arguments[..^2], env)).Node!.Replicas);
    }

    [Theory]
    [InlineData("""{ "shrads": 3 }""", "did you mean 'shards'")]
    [InlineData("""[1]""", "a JSON object")]
    [InlineData("""{ "shards": """, "is not JSON")]
    [InlineData("""{ "shards": "\ud83d" }""", "is not JSON")]
    [InlineData("""{ "shards": {} }""", "must be text")]
    [InlineData("""{ "shards": "many" }""", "\"shards\" in")]
    public async Task A_configuration_file_that_makes_no_sense_is_a_usage_error(string text, string said)
    {
        var file = Path.Combine(Terminal.TempDir(), "flotilla.json");
        await File.WriteAllTextAsync(file, text, TestContext.Current.CancellationToken);
        var result = await Terminal.RunAsync(
            "node", "--node-id", "A", "--http", "127.0.0.1:1", "--rpc", "127.0.0.1:2",
            "--data-dir", "d", "--config", file);
        Assert.Equal(2, result.Exit);
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_wrong_value_is_told_with_where_it_came_from()
    {
        var result = await Terminal.RunAsync(["bench"], new() { ["FLOTILLA_CLIENTS"] = "many" });
        Assert.Equal(2, result.Exit);
        Assert.Contains("FLOTILLA_CLIENTS: a whole number from 1 to 4096 is needed, not 'many'", result.Err, StringComparison.Ordinal);
    }
}
