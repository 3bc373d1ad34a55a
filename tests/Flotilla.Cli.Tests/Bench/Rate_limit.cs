using Flotilla.Cli.Bench;
using Flotilla.Client;

namespace Flotilla.Cli.Tests.Bench;

/// <summary>Runs a benchmark at a fixed rate, on a clock that jumps to the end of each pause.</summary>
public sealed class Rate_limit
{
    private const int PerSecond = 100;
    private static readonly TimeSpan Usual = TimeSpan.FromMilliseconds(1);
    private readonly ManualClock _time = new(Pauses.Skipped);

    [Fact]
    public async Task A_pause_of_the_server_counts_for_every_operation_that_was_due_in_it()
    {
        // The hundredth answer takes half a second. Meanwhile 50 more operations become due.
        var client = await RunAsync(300, n => n == 100 ? TimeSpan.FromMilliseconds(500) : Usual);
        var sinceSent = Latencies.SumSinceSent([client.Latencies]);
        var sinceDue = Latencies.Sum([client.Latencies]);
        Assert.Equal((300, 300), (sinceSent.Count, sinceDue.Count));
        Assert.Equal((500_000, 500_000), (sinceSent.Max, sinceDue.Max));

        // A closed loop would report this: one slow operation, and no effect on the others.
        Assert.Equal(1000, sinceSent.Percentile(99), 10.0);

        // Each later operation is 9 ms less late than the one before, so 55 operations are late.
        Assert.Equal(1000, sinceDue.Percentile(80), 10.0);
        Assert.InRange(sinceDue.Percentile(90), 200_000, 260_000);
        Assert.InRange(sinceDue.Percentile(99), 470_000, 500_000);
    }

    [Fact]
    public async Task Operations_are_sent_at_the_rate_and_no_faster()
    {
        await RunAsync(1000, _ => Usual);
        Assert.InRange(_time.Elapsed.TotalMicroseconds, 9_985_000, 10_000_000);
    }

    [Fact]
    public async Task What_is_overdue_can_be_left_out()
    {
        var (rateLimiter, start) = (new RateLimiter(PerSecond, _time), _time.Microseconds());
        _time.Advance(TimeSpan.FromSeconds(3));
        Assert.Equal(start, await rateLimiter.NextAsync(TestContext.Current.CancellationToken));
        rateLimiter.SkipOverdue();
        Assert.Equal(start + 3_000_000, await rateLimiter.NextAsync(TestContext.Current.CancellationToken));
    }

    private async Task<BenchClient> RunAsync(int operations, Func<int, TimeSpan> serviceTime)
    {
        using var stop = new CancellationTokenSource();
        var plan = new BenchPlan { Workload = new Workload("put", Popularity.Uniform), Rate = PerSecond, ValueBytes = (40, 40) };
        var tally = new Tally(ShardMap.Empty, hasRate: true);
        tally.Begin(_time.Microseconds());
        var server = new SlowServer(n =>
        {
            _time.Advance(serviceTime(n));
            if (n == operations)
            {
                stop.Cancel();
            }
        });
        var client =
            new BenchClient(0, plan, new OperationSource(plan), server, tally, history: null, new RateLimiter(PerSecond, _time), _time);
        await client.RunAsync(stop.Token);
        return client;
    }

    private sealed class SlowServer(Action<int> answering) : IBenchTransport
    {
        private int _answers;

        public ValueTask<BenchAnswer> SendAsync(BenchOperation operation)
        {
            answering(++_answers);
            return new(new BenchAnswer(CallOutcome.Ok));
        }

        public ValueTask<IReadOnlyList<BenchAnswer>> SendAsync(IReadOnlyList<BenchOperation> operations) =>
            throw new NotSupportedException();
    }
}
