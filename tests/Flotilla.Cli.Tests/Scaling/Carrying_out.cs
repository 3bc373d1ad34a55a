using System.Globalization;
using System.IO.Pipelines;
using System.Text.Json;
using Flotilla.Cli.Scaling;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Cli.Tests.Scaling;

/// <summary>Carries out scaling decisions against a simulated cluster.</summary>
public sealed class Carrying_out
{
    private static readonly ScaleRules Rules = new()
    {
        MinNodes = 3,
        MaxNodes = 5,
        Requests = 1000,
        For = TimeSpan.FromSeconds(10),
        CoolDown = TimeSpan.Zero,
    };

    [Fact]
    public async Task Nodes_are_called_for_by_their_total_and_shards_follow()
    {
        Needs.Linux();
        var called = Path.Combine(Terminal.TempDir(), "called");
        await using var cluster = await MadeUp.StartAsync(called);
        var said = await cluster.ScaleAsync(
            () => cluster.Shards == 5, $"echo \"$FLOTILLA_NODES\" >>'{called}'; printf '%s\\n' >>'{called}'");
        Assert.Equal("5\n5\n", await File.ReadAllTextAsync(called, TestContext.Current.CancellationToken));
        Assert.Equal(
            ["/addshard?shardID=4&shardAddress=127.0.0.1%3A8004", "/addshard?shardID=5&shardAddress=127.0.0.1%3A8005"], cluster.Requested);
        const string Why = "5 nodes and 5 shards are wanted: at least 4500 requests a second for 10s, and the limit is 1000 per node.";
        Assert.Contains("autoscale: " + Why, said, StringComparison.Ordinal);
        Assert.Equal(Why, cluster.Notes[0]);
    }

    [Fact]
    public async Task Without_a_command_it_only_says_what_it_would_do()
    {
        await using var cluster = await MadeUp.StartAsync("");
        var said = await cluster.ScaleAsync(() => cluster.Looks > 5, command: null);
        Assert.Contains("5 nodes and 5 shards are wanted", Assert.Single(said.TrimEnd().Split('\n')), StringComparison.Ordinal);
        Assert.Empty(cluster.Requested);
    }

    [Fact]
    public async Task A_command_that_fails_is_named()
    {
        Needs.Linux();
        await using var cluster = await MadeUp.StartAsync("");
        var said = await cluster.ScaleAsync(() => cluster.Notes.Count > 1, "exit 7;");
        Assert.Contains("The command for 5 nodes exited with code 7: exit 7; 5", said, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_step_that_throws_is_told_and_tried_again()
    {
        await using var cluster = await MadeUp.StartAsync("");
        var fleet = new Unlucky();
        var said = await cluster.ScaleAsync(() => fleet.Calls > 1, fleet);
        Assert.Contains("autoscale: This step has failed, and is tried again: No space left on device", said, StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_command_is_told_which_node_was_removed()
    {
        Needs.Linux();
        var reported = Path.Combine(Terminal.TempDir(), "told");
        var fleet = new CommandFleet($"echo \"$FLOTILLA_REMOVED of $FLOTILLA_NODES\" >>'{reported}';:", TextWriter.Null, new ManualClock());
        var stop = TestContext.Current.CancellationToken;
        Assert.Null(await fleet.EndAsync(new NodeInfo("n5", null, 0, 0), 4, stop));
        Assert.Null(await fleet.StartAsync(5, new ClusterInfo(0, [], [], 1, []), stop));
        Assert.Equal("n5 of 4\n of 5\n", await File.ReadAllTextAsync(reported, stop));
    }

    [Fact]
    public async Task A_command_that_fails_is_called_again_after_a_minute_and_not_before()
    {
        Needs.Linux();
        var called = Path.Combine(Terminal.TempDir(), "called");
        var (clock, info, stop) = (new ManualClock(), new ClusterInfo(0, [], [], 1, []), TestContext.Current.CancellationToken);
        var fleet = new CommandFleet($"echo $FLOTILLA_NODES >>'{called}'; exit 3;", TextWriter.Null, clock);
        foreach (var (second, total) in new[] { (0, 4), (2, 4), (59, 5), (60, 6), (119, 6) })
        {
            clock.Advance(TimeSpan.FromSeconds(second) - clock.Elapsed);
            Assert.Contains("exited with code 3", await fleet.StartAsync(total, info, stop), StringComparison.Ordinal);
        }

        Assert.Equal("4\n6\n", await File.ReadAllTextAsync(called, stop));
    }

    [Fact]
    public async Task A_command_that_hangs_is_told_after_10_s_is_not_called_a_second_time_and_is_ended_after_10_minutes()
    {
        Needs.Linux();
        var called = Path.Combine(Terminal.TempDir(), "called");
        var (clock, info, stop) = (new ManualClock(), new ClusterInfo(0, [], [], 1, []), TestContext.Current.CancellationToken);
        var output = new Pipe();
        await using var say = new StreamWriter(output.Writer.AsStream()) { AutoFlush = true };
        var fleet = new CommandFleet($"echo called >>'{called}'; echo running; exec sleep 1000;:", say, clock);
        foreach (var total in new[] { 5, 6 })
        {
            var starting = fleet.StartAsync(total, info, stop);
            await clock.PassAsync(TimeSpan.FromSeconds(10));
            Assert.StartsWith("The command for 5 nodes is still running (timeout: 10", await starting, StringComparison.Ordinal);
        }

        _ = await output.Reader.ReadAsync(stop);
        await clock.PassAsync(TimeSpan.FromSeconds(580));
        Assert.StartsWith("The command for 5 nodes timed out", await fleet.StartAsync(6, info, stop), StringComparison.Ordinal);
        Assert.Equal("called\n", await File.ReadAllTextAsync(called, stop));

        using var interrupt = new CancellationTokenSource();
        var interrupted = new CommandFleet("exec sleep 1000;:", TextWriter.Null, clock).StartAsync(6, info, interrupt.Token);
        await interrupt.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => interrupted);
    }

    [Theory]
    [InlineData("--max-nodes: a number from 3 to 1000 is needed, not '2'", "--max-nodes", "2")]
    [InlineData("--requests-per-node: a whole number from 1", "--requests-per-node", "0")]
    [InlineData("--scale-after: ", "--scale-after", "1s")]
    public async Task Rules_that_make_no_sense_are_refused(string why, params string[] flags)
    {
        var result = await Terminal.RunAsync(["autoscale", .. flags]);
        Assert.Equal(2, result.Exit);
        Assert.Contains(why, result.Err, StringComparison.Ordinal);
    }

    private sealed class Unlucky : IFleet
    {
        public int Calls { get; private set; }

        public Task<string?> StartAsync(int total, ClusterInfo info, CancellationToken stop) =>
            ++Calls == 1 ? throw new IOException("No space left on device") : Task.FromResult<string?>(null);

        public Task<string?> EndAsync(NodeInfo node, int left, CancellationToken stop) => Task.FromResult<string?>(null);
    }

    /// <summary>A busy cluster of three nodes. Further nodes join as soon as they are called for, and shards at once.</summary>
    private sealed class MadeUp(WebApplication app, string called) : IAsyncDisposable
    {
        private readonly ManualClock _clock = new(Pauses.Skipped);
        private Action _afterAnswer = static () => { };

        public int Shards { get; private set; } = 3;

        public int Looks { get; private set; }

        public List<string> Requested { get; } = [];

        public List<string> Notes { get; } = [];

        public static async Task<MadeUp> StartAsync(string called)
        {
            var app = Loopback.Server(tls: null);
            var cluster = new MadeUp(app, called);
            app.Run(cluster.AnswerAsync);
            await app.StartAsync();
            return cluster;
        }

        /// <summary>Scales the cluster until the condition holds. Returns the output.</summary>
        public async Task<string> ScaleAsync(Func<bool> isEnough, string? command)
        {
            await using var output = new StringWriter { NewLine = "\n" };
            return await ScaleAsync(isEnough, command is null ? null : new CommandFleet(command, output, _clock));
        }

        /// <summary>Scales the cluster until the condition holds. Returns the output.</summary>
        public async Task<string> ScaleAsync(Func<bool> isEnough, IFleet? fleet)
        {
            using var stop = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
            _afterAnswer = () =>
            {
                if (isEnough())
                {
                    stop.Cancel();
                }
            };
            await using var log = new StringWriter { NewLine = "\n" };
            var address = new HostPort("127.0.0.1", new Uri(app.Urls.First()).Port);
            using var cluster = new ScaledCluster(new FlotillaClientOptions { Endpoints = [address], TimeProvider = _clock });
            await new Scaler(cluster, Rules, fleet, log).RunAsync(stop.Token);
            return log.ToString();
        }

        public ValueTask DisposeAsync() => app.DisposeAsync();

        private async Task AnswerAsync(HttpContext context)
        {
            var target = context.Request.Path + context.Request.QueryString.Value;
            context.Response.ContentType = "application/json";
            switch (context.Request.Path.Value)
            {
                case "/livez":
                    return;
                case "/console/report":
                    Looks++;
                    await context.Response.WriteAsync(Report());
                    break;
                case "/console/scale":
                    Notes.Add((await context.Request.ReadFormAsync())["text"]!);
                    await context.Response.WriteAsync("{}");
                    break;
                default:
                    Requested.Add(target);
                    Shards++;
                    var life = new ShardLifeDocument(Shards, "joining", null, null);
                    await context.Response.WriteAsync(JsonSerializer.Serialize(life, DocumentsJson.Default.ShardLifeDocument));
                    break;
            }

            _afterAnswer();
        }

        private string Report()
        {
            var nodes = File.Exists(called) ? int.Parse(File.ReadLines(called).First(), CultureInfo.InvariantCulture) : 3;
            return JsonSerializer.Serialize(new
            {
                time = 1_000_000,
                nextShard = Shards + 1,
                cluster = new
                {
                    nodes = Enumerable.Range(1, nodes).Select(Node),
                    shards = Enumerable.Range(1, Shards).Select(Shard),
                    moves = Array.Empty<int>(),
                },
                numbers = new { nodes = new { n1 = new { diskUsed = 1, diskFree = 1L << 40 } } },
                past = new { from = 980_000, step = 10_000, total = Series(4000, 500), nodes = new { n1 = Series(4000, 500) } },
                replicas = Array.Empty<int>(),
                timeline = new[] { new { time = 900_000, kind = "member" } },
            });
        }

        private object Node(int i) => new
        {
            id = $"n{i}",
            http = $"127.0.0.1:{8000 + i}",
            rpc = $"127.0.0.1:{9000 + i}",
            alive = true,
            leads = i <= Shards ? 1 : 0,
            replicas = 1,
        };

        private static object Shard(int i) => new
        {
            shard = i,
            state = "active",
            mode = "raft",
            isOpen = false,
            leader = "n1",
            voters = new[] { "n1" },
            learners = Array.Empty<string>(),
        };

        private static object Series(double reads, double writes) => new
        {
            reads = new[] { reads, reads },
            writes = new[] { writes, writes },
            readP99 = new[] { 1, 1 },
            writeP99 = new[] { 1, 1 },
            keys = new[] { 1, 1 },
            memoryUsed = new[] { 1, 1 },
            memoryBudget = new[] { 100, 100 },
        };
    }
}
