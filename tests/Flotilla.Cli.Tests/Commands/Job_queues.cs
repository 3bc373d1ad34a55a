using System.Globalization;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;

namespace Flotilla.Cli.Tests.Commands;

public sealed class Job_queues
{
    private const string Dead = "shop/queue/{emails}/dead/1700000000000-aaaaaaaaaaaaaaaaaaaaaaa";

    // This is also what release 1.10.0 stores, so these bytes must stay readable.
    private const string Stored =
        """{"format":1,"enqueuedAtMs":1600000000000,"id":"ID","error":"IOException: \u001b[2J\n   at Send()","payload":{"order":17}}""";

    [Fact]
    public async Task An_operator_finds_a_dead_job_reads_its_error_and_retries_or_purges_it()
    {
        await using var cluster = await ProxiedCluster.StartAsync(1, shards: 2);
        Task<CliResult> RunAsync(string line, string? input = null) => Terminal.RunAsync(Terminal.Words(line), cluster.Env, input);
        foreach (var id in "123")
        {
            cluster[0].Set($"{Dead}{id}-010", ((FlotillaBytes)Stored.Replace("ID", $"order-{id}", StringComparison.Ordinal)).ToArray());
        }

        // Long runs of other keys come before the queue's keys.
        cluster[0].Set(Enumerable.Range(0, 200).SelectMany(static i => new[] { $"a{i}", $"b:{i}", $"shop/a/{i}" }), [1]);
        Assert.EndsWith("\nemails\tshop/\t0\t0\t0\t3\t-\n", (await RunAsync("queue list")).Out, StringComparison.Ordinal);
        foreach (var wrong in new[] { "queue jobs emails", "queue retry email --prefix shop" })
        {
            var result = await RunAsync(wrong);
            Assert.Equal(3, result.Exit);
            Assert.Contains("These queues have records: emails --prefix shop/", result.Err, StringComparison.Ordinal);
        }

        var evicting = await RunAsync("quota set shop/ 1MiB --evict", "no");
        Assert.Contains("covers the queue emails, and could delete its jobs", evicting.Err, StringComparison.Ordinal);

        var listed = await RunAsync("queue jobs emails --prefix shop/ --limit 2");
        Assert.Contains("\norder-2\t10\t2023-11-14T22:13:20Z\tIOException: ", listed.Out, StringComparison.Ordinal);
        Assert.Contains("only the first 2 jobs", listed.Err, StringComparison.Ordinal);
        var shown = (await RunAsync("queue jobs emails --prefix shop/ --id order-3")).Out;
        Assert.Matches("(?s)enqueued: 2020-09-13.*payload: {\"order\":17}\n.*\n   at Send", shown);
        Assert.DoesNotContain('\u001b', listed.Out + shown);

        Assert.Equal("retried 1 job\n", (await RunAsync("queue retry emails --prefix shop/ --id order-2")).Out);
        Assert.Matches("That job is waiting", (await RunAsync("queue retry emails --prefix shop/ --id order-2")).Err);
        Assert.Matches("(?s)It has 2 of them.*Nothing was deleted", (await RunAsync("queue purge emails --prefix shop/", "no")).Err);
        Assert.Equal("purged 2 jobs\n", (await RunAsync("queue purge emails --prefix shop/", "yes")).Out);
        Assert.Contains("\nemails\tshop/\t1\t0\t0\t0\t", (await RunAsync("queue list --prefix shop/")).Out, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_purge_keeps_a_job_that_fails_while_the_operator_reads_the_question()
    {
        await using var cluster = await ProxiedCluster.StartAsync(1, shards: 1);
        var job = ((FlotillaBytes)Stored).ToArray();
        cluster[0].Set($"{Dead}1-010", job);
        using var stderr = new QuestionWriter(() => cluster[0].Set($"{Dead}2-010", job));

        var purge = Terminal.Words("queue purge emails --prefix shop/");
        var result = await Terminal.RunUntilAsync(purge, cluster.Env, "yes", stderr, TestContext.Current.CancellationToken);
        Assert.Equal("purged 1 job\n", result.Out);
        var list = await Terminal.RunAsync(Terminal.Words("queue list"), cluster.Env);
        Assert.EndsWith("\nemails\tshop/\t0\t0\t0\t1\t-\n", list.Out, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("")]
    [InlineData("--prefix shop/")]
    public async Task A_restore_over_a_queue_leaves_each_job_once_and_keeps_newer_jobs(string selection)
    {
        await using var cluster = await ProxiedCluster.StartAsync(1, shards: 2);
        async Task<string> RunAsync(string line)
        {
            var result = await Terminal.RunAsync(Terminal.Words(line), cluster.Env);
            Assert.True(result.Exit == 0, result.Err);
            return result.Out;
        }

        // There are more dead jobs than the restore lists at a time.
        var job = ((FlotillaBytes)Stored).ToArray();
        cluster[0].Set(Enumerable.Range(0, 1200).Select(static i => $"{Dead[..^23]}{i:x24}-010"), job);
        var file = Path.Combine(Terminal.TempDir(), "b");
        await RunAsync($"backup {file}");

        // Retrying moves each job to another key. After that, one new job fails.
        await RunAsync("queue retry emails --prefix shop/");
        cluster[0].Set($"{Dead}f-010", job);
        Assert.Contains("\nemails\tshop/\t1200\t0\t0\t1\t", await RunAsync("queue list"), StringComparison.Ordinal);

        await RunAsync($"restore {file} --force {selection}".TrimEnd());
        Assert.Contains("\nemails\tshop/\t0\t0\t0\t1201\t", await RunAsync("queue list"), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("queue show", "list, jobs, retry or purge")]
    [InlineData("queue retry", "a queue is needed")]
    [InlineData("queue jobs shop/emails", "--prefix shop/")]
    [InlineData("queue retry emails --state delayed", "--state does not apply")]
    public async Task A_wrong_command_line_is_explained_before_any_request(string line, string explanation)
    {
        await using var cluster = await ProxiedCluster.StartAsync(1, shards: 1);
        var result = await Terminal.RunAsync(Terminal.Words(line), cluster.Env);
        Assert.Equal(2, result.Exit);
        Assert.Contains(explanation, result.Err, StringComparison.Ordinal);
        Assert.Empty(cluster[0].Requests);
    }

    private sealed class QuestionWriter(Action onQuestion) : StringWriter(CultureInfo.InvariantCulture)
    {
        public override void Write(string? value)
        {
            base.Write(value);
            if (value?.Contains("permanently deletes", StringComparison.Ordinal) == true)
            {
                onQuestion();
            }
        }
    }
}
