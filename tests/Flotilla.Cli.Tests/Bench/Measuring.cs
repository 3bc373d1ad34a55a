using System.Text;
using System.Text.Json;
using Flotilla.Cli.Bench;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Bench;

/// <summary>What the benchmark measures and reports.</summary>
public sealed class Measuring
{
    [Fact]
    public void Percentiles_are_right_within_one_percent_of_exact_ones()
    {
        var random = new Random(3);
        var histogram = new LatencyHistogram();
        var exact = new List<long>();
        for (var i = 0; i < 100_000; i++)
        {
            var value = (long)Math.Exp(random.NextDouble() * 20);
            exact.Add(value);
            histogram.Record(value);
        }

        exact.Sort();
        foreach (var percent in new[] { 1, 10, 50, 90, 99, 99.9, 99.99, 100 })
        {
            var expected = exact[Math.Max(0, (int)Math.Ceiling(percent / 100 * exact.Count) - 1)];
            Assert.InRange(histogram.Percentile(percent), expected, Math.Max(expected + 1, expected * 1.008));
        }

        Assert.Equal((exact.Count, exact[^1]), (histogram.Count, histogram.Max));
        Assert.Equal(exact.Average(), histogram.Mean, 3);
    }

    [Fact]
    public void Small_values_are_exact_and_extremes_are_kept()
    {
        var histogram = new LatencyHistogram();
        Assert.Equal((0, 0L), (histogram.Mean, histogram.Percentile(50)));
        for (var i = 0; i <= 255; i++)
        {
            histogram.Record(i);
        }

        Assert.Equal(127, histogram.Percentile(50));
        histogram.Record(-5);
        histogram.Record(long.MaxValue);
        Assert.Equal(LatencyHistogram.MaxMicroseconds, histogram.Max);
        Assert.Equal(LatencyHistogram.MaxMicroseconds, histogram.Percentile(100));
    }

    [Fact]
    public void Histograms_add_up_and_their_difference_is_what_came_between()
    {
        var first = new LatencyHistogram();
        first.Record(100);
        var both = new LatencyHistogram();
        both.Add(first);
        both.Record(5000);
        both.Subtract(first);
        Assert.Equal(1, both.Count);
        Assert.InRange(both.Percentile(50), 5000, 5040);
        Assert.Equal(5000, both.Mean);
    }

    [Fact]
    public void Zipf_prefers_few_keys_and_uniform_none()
    {
        var random = new Random(4);
        double Share(bool zipf)
        {
            var chooser = new KeyChooser(10_000, 8, zipf ? Popularity.Zipf : Popularity.Uniform);
            var counts = new int[10_000];
            for (var i = 0; i < 200_000; i++)
            {
                counts[chooser.Next(random, 10_000)]++;
            }

            return counts.OrderDescending().Take(100).Sum() / 200_000.0;
        }

        Assert.InRange(Share(zipf: true), 0.4, 0.65);
        Assert.InRange(Share(zipf: false), 0.009, 0.03);
    }

    [Theory]
    [InlineData(100, 16, "bench:0000000042")]
    [InlineData(100, 8, "bench:42")]
    [InlineData(1000, 5, "be042")]
    public void Keys_have_one_prefix_as_far_as_there_is_space(int keys, int bytes, string expected)
    {
        var chooser = new KeyChooser(keys, bytes, Popularity.Uniform);
        Assert.Equal(expected, Encoding.ASCII.GetString(chooser.KeyOf(42)));
        Assert.True(chooser.IsOne(chooser.KeyOf(42)));
        Assert.False(chooser.IsOne("bench:mine"u8));
        Assert.False(chooser.IsOne("bench"u8));
    }

    [Fact, Slow]
    public async Task Its_records_are_gone_at_the_end_and_others_stay()
    {
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 1, shards: 2);
        Assert.Equal(0, (await Terminal.RunAsync(["put", "bench:mine", "1"], cluster.Env)).Exit);
        string[] bench = ["bench", "--clients", "4", "--keys", "1500", "--duration", "500ms", "--warm-up", "0s", "--op-timeout", "10s"];
        Assert.Equal(0, (await Terminal.RunAsync([.. bench, "--mix", "mixed"], cluster.Env.With(new WorkClock()))).Exit);
        Assert.Equal("bench:mine\n", (await Terminal.RunAsync(["scan", "--keys"], cluster.Env)).Out);
        Assert.Equal(0, (await Terminal.RunAsync([.. bench, "--no-fill"], cluster.Env.With(new WorkClock()))).Exit);
        Assert.StartsWith("bench:0", (await Terminal.RunAsync(["scan", "--keys"], cluster.Env)).Out, StringComparison.Ordinal);
    }

    [Fact]
    public void The_longest_window_without_a_write_is_found_also_at_the_ends()
    {
        var gaps = new WriteGaps(1000, [0, 1, 2]);
        gaps.Success(1, 1500);
        gaps.Success(2, 1600);
        gaps.Success(1, 1550);
        gaps.Success(1, 4000);
        Assert.Equal((2400, 600), gaps.Longest(5000));
        Assert.Equal([(1, 2450, 550), (2, 3400, 600)], gaps.LongestByShard(5000));
        Assert.Equal((6000, 3000), gaps.Longest(10_000));
    }

    [Fact, Slow]
    public async Task A_run_reports_operations_errors_and_gaps_and_records_a_history()
    {
        await using var server = await NodeProxy.StartAsync(shards: 2);
        var n = 0;
        server.Script = seen =>
            seen.Method == "PUT" && server.Applied.Count >= 50 && Interlocked.Increment(ref n) % 50 == 0
                ? new Twist.Refuse(504, "indeterminate")
                : null;
        var file = Path.Combine(Terminal.TempDir(), "history.jsonl");
        var result = await Terminal.RunAsync(
            [
                "bench", "--mix", "mixed", "--clients", "4", "--duration", "500ms", "--op-timeout", "10s",
                "--warm-up", "0s", "--keys", "50", "--distribution", "zipf",
                "--history", file, "--output", "json",
            ],
            server.Env.With(new WorkClock()));
        Assert.Equal(0, result.Exit);
        var report = JsonElement.Parse(result.Out);
        Assert.True(report.GetProperty("operations").GetInt64() > 10);
        Assert.True(report.GetProperty("reads").GetProperty("p99").GetInt64() >= report.GetProperty("reads").GetProperty("p50").GetInt64());
        Assert.Equal(
            report.GetProperty("unknownWrites").GetInt64(),
            report.GetProperty("errors").TryGetProperty("indeterminate", out var unknown) ? unknown.GetInt64() : 0);
        Assert.Equal([1, 2], report.GetProperty("writeGapsByShard").EnumerateArray().Select(g => g.GetProperty("shard").GetInt32()));
        Assert.True(report.GetProperty("longestWriteGap").GetProperty("milliseconds").GetDouble() > 0);

        var history = (await File.ReadAllLinesAsync(file, TestContext.Current.CancellationToken))
            .Select(l => JsonElement.Parse(l))
            .ToList();
        var written = history.Where(h => h.GetProperty("op").GetString() == "put").Select(h => h.GetProperty("value").GetString()).ToList();
        Assert.Equal(written.Count, written.Distinct(StringComparer.Ordinal).Count());
        Assert.All(history, h => Assert.True(h.GetProperty("start_us").GetInt64() <= h.GetProperty("end_us").GetInt64()));
        Assert.Contains(
            history,
            h => h.GetProperty("outcome").GetString() == "ok"
                && h.GetProperty("op").GetString() == "get"
                && written.Contains(h.GetProperty("read").GetString(), StringComparer.Ordinal));
        Assert.All(
            history.Where(h => h.GetProperty("outcome").GetString() == "unknown"),
            h => Assert.Equal("put", h.GetProperty("op").GetString()));
    }

    [Theory]
    [InlineData("--key-size", "--keys 1000000 --key-size 4")]
    [InlineData("--value-size", "--history x --value-size 8")]
    [InlineData("--value-size", "--history x --value-size 8..100")]
    [InlineData("--value-size", "--value-size 4KB..100")]
    [InlineData("--value-size", "--value-size 100..")]
    [InlineData("--transport", "--transport resp")]
    [InlineData("--read-ratio", "--read-ratio 2")]
    [InlineData("--workload", "--workload g")]
    [InlineData("--workload", "--workload a --mix put")]
    [InlineData("--batch", "--workload f --batch 10")]
    [InlineData("--batch", "--batch 0")]
    [InlineData("--rate", "--rate 0")]
    [InlineData("--connections", "--connections 2")]
    [InlineData("--exactly-once", "--transport grpc --exactly-once")]
    public async Task Options_that_do_not_fit_are_usage_errors_of_one_line(string blamed, string options)
    {
        var result = await Terminal.RunAsync(["bench", .. options.Split(' ')]);
        Assert.Equal((2, ""), (result.Exit, result.Out));
        Assert.Contains(blamed, Assert.Single(result.Err.Trim().Split('\n')), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_cluster_that_is_not_there_is_unavailable()
    {
        var result = await Terminal.RunAsync(
            "bench", "--endpoint", $"{Loopback.Closed}", "--duration", "300ms", "--warm-up", "0s",
            "--timeout", "2s", "--clients", "2");
        Assert.Equal((5, ""), (result.Exit, result.Out));
        Assert.Contains("Is the cluster running?", result.Err, StringComparison.Ordinal);
    }
}
