using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>The input, output and exit codes of <c>flotilla batch</c>.</summary>
public sealed class Sending_batches
{
    [Theory]
    [InlineData(
        """
        {"op":"put","key":"a","value":"1"}
        {"op":"get","key":"a"}

        {"op":"increment","key":"n","increment":-2}
        {"op":"delete","key":"a"}
        """)]
    [InlineData(
        """
        { "commands": [
          {"op":"put","keyBase64":"YQ==","valueBase64":"MQ==","ifAbsent":true},
          {"op":"get","key":"a"}, {"op":"increment","key":"n","increment":-2}] }
        {"op":"delete","key":"a"}
        """)]
    public async Task Lines_and_documents_are_carried_out_in_order(string input)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await Terminal.RunAsync(["batch", "-"], server.Env, input);
        Assert.Equal((0, ""), (result.Exit, result.Err));
        Assert.Matches($@"^ok\t([0-9.]+)\nok\t\1\t1\nok\t{server.VersionOf("n")}\t-2\nok\n\z", result.Out);
    }

    [Fact]
    public async Task A_file_is_read_and_results_can_be_had_as_json()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Set("b", [255]);
        var file = Path.Combine(Terminal.TempDir(), "orders.jsonl");
        const string commands = """
            {"op":"get","key":"b"}
            {"op":"put","key":"c","value":"x","ifVersion":"1.0.7.0"}
            """;
        await File.WriteAllTextAsync(file, commands, TestContext.Current.CancellationToken);
        var result = await Terminal.RunAsync(["batch", file, "--output", "json"], server.Env);
        Assert.Equal(4, result.Exit);
        var lines = result.Out.Split('\n');
        Assert.Equal($$"""{"status":200,"version":"{{server.VersionOf("b")}}","valueBase64":"/w=="}""", lines[0]);
        Assert.StartsWith("{\"status\":412,\"code\":\"version_mismatch\"", lines[1], StringComparison.Ordinal);
    }

    [Fact]
    public async Task An_empty_value_is_a_value_in_json()
    {
        await using var server = await NodeProxy.StartAsync();
        const string commands = """
            {"op":"put","key":"a","value":""}
            {"op":"get","key":"a"}
            {"op":"get","key":"b"}
            """;
        var lines = (await Terminal.RunAsync(["batch", "-", "--output", "json"], server.Env, commands)).Out.Split('\n');
        Assert.Equal($$"""{"status":200,"version":"{{server.VersionOf("a")}}"}""", lines[0]);
        Assert.Equal($$"""{"status":200,"version":"{{server.VersionOf("a")}}","value":""}""", lines[1]);
        Assert.StartsWith("""{"status":404,"code":"not_found",""", lines[2], StringComparison.Ordinal);
    }

    [Theory, Slow]
    [InlineData(404, "not_found", 3)]
    [InlineData(412, "version_mismatch", 4)]
    [InlineData(413, "too_large", 1)]
    [InlineData(503, "no_quorum", 1)]
    [InlineData(504, "indeterminate", 6)]
    public async Task The_gravest_outcome_is_the_exit_code(int status, string code, int exit)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = seen => seen.Key == "b" ? new Twist.Refuse(status, code) : null;
        var env = server.Env;
        env["FLOTILLA_TIMEOUT"] = "4s";
        const string commands = """
            {"op":"delete","key":"a"}
            {"op":"put","key":"b","value":""}
            {"op":"put","key":"c","value":""}
            """;
        var result = await Terminal.RunAsync(["batch", "-"], env, commands);
        Assert.Equal((exit, $"not_found\n{code}\nok\t{server.VersionOf("c")}\n"), (result.Exit, result.Out));
        Assert.NotEqual("", result.Err);
    }

    [Theory, Slow]
    [InlineData("put", 503, 1, "1 of 3 commands was not done (command 2: no leader (no_quorum)); the others stand.\n")]
    [InlineData("put", 504, 6, "1 of 3 commands may or may not have been done (command 2: no leader (no_quorum)); the others stand.\n")]
    [InlineData("get", 503, 5, "unavailable: no leader. Nothing was written. (no_quorum)\n")]
    public async Task What_was_not_done_is_named_if_others_were_written(string op, int status, int exit, string reported)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Set("a", "1"u8.ToArray());
        server.Script = seen => seen.Key == "b" ? new Twist.Refuse(status, "no_quorum", Detail: "no leader. Nothing was written.") : null;
        var env = server.Env;
        env["FLOTILLA_TIMEOUT"] = "4s";
        var other = op == "put" ? """{"op":"put","key":"a","value":"2"}""" : """{"op":"get","key":"a"}""";
        var result = await Terminal.RunAsync(["batch", "-"], env, $$"""{{other}} {"op":"put","key":"b","value":"2"} {{other}}""");
        Assert.Equal((exit, reported), (result.Exit, result.Err));
    }

    [Theory]
    [InlineData("{\"op\":\"get\",\"key\":\"a\",\"value\":\"1\"}")]
    [InlineData("{\"op\":\"delete\",\"key\":\"a\",\"ifAbsent\":true}")]
    [InlineData("{\"op\":\"increment\",\"key\":\"a\"}")]
    [InlineData("{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\",\"ifAbsent\":true,\"ifVersion\":\"1.0.1.0\"}")]
    [InlineData("{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\",\"ttl\":5}")]
    [InlineData("{\"op\":\"put\",\"value\":\"1\"}")]
    [InlineData("{\"op\":\"get\",\"keyBase64\":\"?\"}")]
    [InlineData("{\"commands\":[null]}")]
    [InlineData("{\"Atomic\":true,\"commands\":[{\"op\":\"get\",\"key\":\"a\"}]}")]
    [InlineData("{\"atomic\":null,\"commands\":[{\"op\":\"get\",\"key\":\"a\"}]}")]
    [InlineData("{\"commands\":[{\"op\":\"get\",\"key\":\"a\"}],\"op\":\"get\"}")]
    [InlineData("{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\",\"ttlSeconds\":1e12}")]
    [InlineData("{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\",\"ttlSeconds\":0}")]
    [InlineData("{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\",\"ifVersion\":null}")]
    [InlineData("no json")]
    public async Task What_makes_no_sense_is_told_and_nothing_is_sent(string bad)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await Terminal.RunAsync(["batch", "-"], server.Env, "{\"op\":\"delete\",\"key\":\"a\"}\n" + bad);
        Assert.Equal((1, ""), (result.Exit, result.Out));
        Assert.Contains("command 2: ", result.Err, StringComparison.Ordinal);
        Assert.Contains("Nothing was sent", result.Err, StringComparison.Ordinal);
        Assert.Empty(server.Requests);
    }

    [Theory]
    [InlineData(
        "{\"op\":\"check\",\"key\":\"a\",\"ifVersion\":\"VERSION\"}\n{\"op\":\"put\",\"key\":\"b\",\"value\":\"1\"}", 0, "--atomic")]
    [InlineData("""{"atomic":true,"commands":[{"op":"put","key":"b","value":"1"},{"op":"check","key":"a","ifAbsent":true}]}""", 4)]
    public async Task All_or_nothing_has_one_outcome(string input, int exit, params string[] flags)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Set("a", "x"u8.ToArray());
        input = input.Replace("VERSION", server.VersionOf("a"), StringComparison.Ordinal);
        var result = await Terminal.RunAsync(["batch", "-", .. flags], server.Env, input);
        Assert.Equal((exit, exit == 0 ? $"ok\nok\t{server.VersionOf("b")}\n" : ""), (result.Exit, result.Out));
    }
}
