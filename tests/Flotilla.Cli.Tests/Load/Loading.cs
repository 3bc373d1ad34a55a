using System.Text;
using System.Text.RegularExpressions;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Load;

/// <summary>Loads files: formats, bad lines, interruption and continuation.</summary>
public sealed class Loading
{
    private readonly string _dir = Terminal.TempDir();

    [Theory]
    [InlineData("a.tsv", "k1\tv1\nk2\tv\t2\r\n\nk3\t\n")]
    [InlineData("a.anything", "k1\tv1\n   \nk2\tv\t2\nk3\t")]
    [InlineData(
        "a.jsonl",
        "{\"key\":\"k1\",\"value\":\"v1\"}\n"
            + "{\"value\":\"v\\t2\",\"key\":\"k2\",\"version\":\"1.0.0.0\"}\n"
            + "{\"keyBase64\":\"azM=\",\"valueBase64\":\"\"}\n")]
    [InlineData("a", "\uFEFF{\"key\":\"k1\",\"value\":\"v1\"}\n  {\"key\":\"k2\",\"value\":\"v\\t2\"}\n{\"key\":\"k3\",\"value\":\"\"}")]
    public async Task Both_formats_are_read_by_name_or_by_content(string name, string text)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, Write(name, text));
        Assert.Equal(0, result.Exit);
        Assert.Equal(("v1", "v\t2", "", 3), (server.Get("k1"), server.Get("k2"), server.Get("k3"), server.Count));
        Assert.Equal("", result.Out);
        Assert.Contains("loaded 3 records", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Standard_input_is_read_and_the_format_can_be_said()
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await Terminal.RunAsync(["load", "-", "--format", "tsv", "--output", "json"], server.Env, "{x\tjust text\n");
        Assert.Equal(0, result.Exit);
        Assert.Equal("just text", server.Get("{x"));
        Assert.Contains("\"records\":1", result.Out, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("a.tsv", "k1\tv1\nno tab here\nk3\tv3\n", "line 2: expected key<TAB>value, but there is no tab")]
    [InlineData("a.tsv", "k1\tv1\n\tno key\nk3\tv3\n", "line 2: expected key<TAB>value, but the key is empty")]
    [InlineData(
        "a.jsonl",
        "{\"key\":\"k1\",\"value\":\"v1\"}\n{\"key\":\"k2\"}\n{\"key\":\"k3\",\"value\":\"v3\"}\n",
        "line 2: expected {\"key\":…,\"value\":…}, but there is no \"value\"")]
    [InlineData("a.jsonl", "{\"key\":\"k1\",\"value\":\"v1\"}\n{\"key\":\n{\"key\":\"k3\",\"value\":\"v3\"}\n", "line 2: expected JSON")]
    [InlineData("a.jsonl", "{\"key\":\"k1\",\"value\":\"v1\"}\n[1]\n{\"key\":\"k3\",\"value\":\"v3\"}\n", "jq -c '.[]'")]
    [InlineData(
        "a.jsonl",
        "{\"key\":\"k1\",\"value\":\"v1\"}\n{\"key\":\"k\",\"value\":{}}\n{\"key\":\"k3\",\"value\":\"v3\"}\n",
        "line 2: \"value\" must be text")]
    public async Task A_bad_line_is_told_with_its_number_and_stops_the_load_unless_it_may_be_skipped(string name, string text, string said)
    {
        await using var server = await NodeProxy.StartAsync();
        var file = Write(name, text);
        var stopped = await LoadAsync(server, file);
        Assert.Equal(1, stopped.Exit);
        Assert.Contains(said, stopped.Err, StringComparison.Ordinal);
        Assert.Null(server.Get("k3"));
        var skipped = await LoadAsync(server, file, "--skip-bad");
        Assert.Equal(0, skipped.Exit);
        Assert.Contains(said, skipped.Err, StringComparison.Ordinal);
        Assert.Contains("1 bad line", skipped.Err, StringComparison.Ordinal);
        Assert.Equal(("v1", "v3"), (server.Get("k1"), server.Get("k3")));
    }

    [Fact, Slow]
    public async Task A_record_that_the_cluster_refuses_takes_none_of_its_batch_along()
    {
        await using var server = await NodeProxy.StartAsync();
        var file = Write("refused.tsv", $"{Lines(150)}{new string('k', 5000)}\tv\n{Lines(300)}");
        var stopped = await LoadAsync(server, file, "--clients", "1");
        Assert.Equal(1, stopped.Exit);
        Assert.Contains("line 151: the cluster refused it: The key has 5000 bytes", stopped.Err, StringComparison.Ordinal);
        var skipped = await LoadAsync(server, file, "--clients", "1", "--skip-bad");
        Assert.Equal((0, 300), (skipped.Exit, server.Count));
        Assert.Contains("1 bad line", skipped.Err, StringComparison.Ordinal);
    }

    [Theory, Slow]
    [InlineData("--clients", "2")]
    [InlineData("--skip-bad", "--exactly-once")]
    public async Task A_cluster_that_does_not_know_the_user_ends_the_load_and_blames_no_line(params string[] flags)
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = static _ => new Twist.Refuse(401, "unauthenticated", Detail: "The token has ended");
        var result = await LoadAsync(server, Write("unknown.tsv", Lines(3000)), flags);
        Assert.Equal(1, result.Exit);
        Assert.Contains("flotilla load: The token has ended (unauthenticated)\n", result.Err, StringComparison.Ordinal);
        Assert.DoesNotContain("line 1:", result.Err, StringComparison.Ordinal);
        Assert.Empty(server.Applied);
    }

    [Fact, Slow]
    public async Task An_interrupted_load_goes_on_where_everything_before_is_acknowledged()
    {
        await using var server = await NodeProxy.StartAsync();
        const int lines = 20_000;
        const int underWay = 8 * 500;
        var file = Write("many.tsv", Lines(lines));
        using var stop = new CancellationTokenSource();
        server.Script = _ =>
        {
            if (server.Applied.Count >= 700)
            {
                stop.Cancel();
            }

            return null;
        };
        var first = await Terminal.RunUntilAsync(["load", file, "--clients", "8"], server.Env, null, stop.Token);
        Assert.Equal(130, first.Exit);
        Assert.Contains("Run the same command again", first.Err, StringComparison.Ordinal);
        Assert.True(File.Exists(file + ".flotilla-progress"));
        var before = server.Applied.Count;
        Assert.InRange(before, 700, 700 + (2 * underWay));
        server.Script = _ => null;
        var second = await LoadAsync(server, file);
        Assert.Equal(0, second.Exit);
        Assert.Contains("resuming after line", second.Err, StringComparison.Ordinal);
        Assert.Equal(lines, server.Count);
        Assert.False(File.Exists(file + ".flotilla-progress"));

        // Only requests under way are sent twice, and those that some clients had sent ahead of others.
        Assert.InRange(server.Applied.Count, lines, lines + (2 * underWay));
    }

    [Fact, Slow]
    public async Task Standard_input_goes_on_with_a_progress_file()
    {
        await using var server = await NodeProxy.StartAsync();
        var progress = Path.Combine(_dir, "progress");
        string[] arguments = ["load", "-", "--progress-file", progress, "--clients", "4"];
        var text = Lines(300);
        server.Script = seen => seen.Key == "key0000200" ? new Twist.Refuse(400, "bad_request") : null;
        var first = await Terminal.RunAsync(arguments, server.Env, text);
        Assert.Equal(1, first.Exit);
        Assert.Contains("line 201: the cluster refused it", first.Err, StringComparison.Ordinal);
        server.Script = _ => null;
        Assert.Equal(0, (await Terminal.RunAsync(arguments, server.Env, text)).Exit);
        Assert.Equal(300, server.Count);
    }

    [Fact, Slow]
    public async Task A_put_of_unknown_outcome_is_put_anew_if_the_user_wants_no_idempotency_keys()
    {
        await using var server = await NodeProxy.StartAsync();
        var broken = 0;
        server.Script = seen => seen.Key.EndsWith('7') && Interlocked.Increment(ref broken) <= 5 ? new Twist.Break(Apply: true) : null;
        var file = Write("r.tsv", Lines(100));
        Assert.Equal(2, (await LoadAsync(server, file, "--at-least-once", "--last-wins")).Exit);
        var result = await LoadAsync(server, file, "--at-least-once");
        Assert.Equal(0, result.Exit);
        Assert.Equal(100, server.Count);

        // The other writes of the same batch had no answer either.
        Assert.InRange(server.Applied.Count, 105, 600);
        Assert.Contains($"{server.Applied.Count - 100} puts repeated", result.Err, StringComparison.Ordinal);
        Assert.All(server.Requests, r => Assert.False(r.Headers.ContainsKey("Idempotency-Key")));
    }

    [Fact]
    public async Task A_retry_does_not_overwrite_what_another_client_has_written_since()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = _ =>
        {
            if (server.Applied.IsEmpty)
            {
                return new Twist.Break(Apply: true);
            }

            server.Set("a", "newer"u8.ToArray());
            return null;
        };
        Assert.Equal(0, (await LoadAsync(server, Write("r.tsv", "a\tolder\n"))).Exit);
        Assert.Equal("newer", server.Get("a"));
        Assert.All(
            server.Requests.Where(static seen => seen.Method == "PUT"),
            static seen => Assert.Contains("flotilla-bulk:", seen.IdempotencyKey, StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_put_of_unknown_outcome_is_executed_once()
    {
        await using var server = await NodeProxy.StartAsync();
        var broken = 0;
        server.Script = seen => seen.Key.EndsWith('7') && Interlocked.Increment(ref broken) <= 5 ? new Twist.Break(Apply: true) : null;
        var result = await LoadAsync(server, Write("r.tsv", Lines(100)));
        Assert.Equal(0, result.Exit);
        Assert.Equal(100, server.Count);

        // The client itself retried the writes under their keys. Each was executed once, so there is nothing to report.
        Assert.InRange(server.Requests.Count(r => r.Method == "PUT"), 105, 600);
        Assert.Equal(100, server.Applied.Count);
        Assert.DoesNotContain("repeated", result.Err, StringComparison.Ordinal);
    }

    [Theory, Slow]
    [InlineData("--last-wins")]
    [InlineData("--exactly-once")]
    public async Task Of_lines_with_the_same_key_the_last_one_wins_if_the_user_says_so(string flag)
    {
        await using var server = await NodeProxy.StartAsync();
        var text = string.Concat(Enumerable.Range(0, 500).Select(i => $"k{i % 5}\t{i}\n"));
        Assert.Equal(0, (await LoadAsync(server, Write("same.tsv", text), flag)).Exit);
        Assert.Equal(["495", "496", "497", "498", "499"], Enumerable.Range(0, 5).Select(i => server.Get($"k{i}")));
    }

    [Fact]
    public async Task What_is_refused_for_the_moment_waits_its_turn()
    {
        await using var server = await NodeProxy.StartAsync();
        var refused = 0;
        server.Script = _ => Interlocked.Increment(ref refused) % 3 == 0 ? new Twist.Refuse(429, "overloaded") : null;
        var result = await LoadAsync(server, Write("o.tsv", Lines(1000)));
        Assert.Equal((0, 1000, 1000), (result.Exit, server.Count, server.Applied.Count));
        Assert.DoesNotContain("repeated", result.Err, StringComparison.Ordinal);
    }

    [Fact, Slow]
    public async Task Long_values_go_as_they_are_and_wait_for_space()
    {
        await using var server = await NodeProxy.StartAsync();
        var text = string.Concat(Enumerable.Range(0, 40).Select(static i => $"k{i}\t{new string('v', i % 2 == 0 ? 900_000 : 9)}\n"));
        var result = await LoadAsync(server, Write("long.tsv", text));
        Assert.Equal((0, 40), (result.Exit, server.Count));
        Assert.Equal(900_000, server.Get("k38")!.Length);
    }

    [Fact, Slow]
    public async Task A_cluster_that_stays_away_ends_the_load_as_unavailable()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Script = seen => seen.Method == "PUT" ? new Twist.Refuse(503, "no_quorum") : null;
        var clock = new ManualClock(Pauses.Skipped);
        var result = await Terminal.RunAsync(["load", Write("u.tsv", Lines(1)), "--give-up-after", "20s"], server.Env.With(clock));
        Assert.Equal(5, result.Exit);
        Assert.InRange(clock.Elapsed.TotalSeconds, 24, 24.6); // Three calls of 10 s, whose last 2 s are too short for an attempt.
        Assert.Contains("nothing could be stored", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_file_that_is_missing_or_no_file_is_a_failure_and_says_so()
    {
        var result = await Terminal.RunAsync("load", Path.Combine(_dir, "none"));
        Assert.Equal((1, $"flotilla: there is no file {Path.Combine(_dir, "none")}\n"), (result.Exit, result.Err));
        result = await Terminal.RunAsync("load", _dir);
        Assert.Equal((1, $"flotilla: {_dir} can't be read: it is a directory, or you have no permission\n"), (result.Exit, result.Err));
    }

    [Fact]
    public async Task What_scan_writes_as_json_is_what_load_reads()
    {
        await using var from = await NodeProxy.StartAsync();
        await using var to = await NodeProxy.StartAsync();
        from.Set("tab\tand\nline", "a \"quoted\" value \u001b\\"u8.ToArray());
        from.Set("bytes", [0, 255, 10]);
        var scan = await Terminal.RunAsync(["scan", "--output", "json"], from.Env);
        Assert.Equal(0, (await Terminal.RunAsync(["load", "-"], to.Env, scan.Out)).Exit);
        var copy = await Terminal.RunAsync(["scan", "--output", "json"], to.Env);
        Assert.Equal(WithoutVersions(scan.Out), WithoutVersions(copy.Out));
        Assert.Equal(from.Get("tab\tand\nline"), to.Get("tab\tand\nline"));
    }

    private static string WithoutVersions(string json) => Regex.Replace(json, "\"version\":\"[0-9.]+\"", "", RegexOptions.NonBacktracking);

    private static string Lines(int count) => string.Concat(Enumerable.Range(0, count).Select(i => $"key{i:d7}\tvalue {i}\n"));

    private static Task<CliResult> LoadAsync(NodeProxy server, string file, params string[] more) =>
        Terminal.RunAsync(["load", file, .. more], server.Env);

    private string Write(string name, string text)
    {
        var path = Path.Combine(_dir, name);
        File.WriteAllText(path, text, new UTF8Encoding(false));
        return path;
    }
}
