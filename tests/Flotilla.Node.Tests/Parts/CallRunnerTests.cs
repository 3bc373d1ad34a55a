using System.Collections.Concurrent;
using System.Globalization;
using Flotilla.Calls;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Calls on many threads, and at the end of the process. Flotilla.Calls.Tests has what the calls decide.</summary>
public sealed class CallRunnerTests : IDisposable
{
    /// <summary>The timeout of calls that must succeed.</summary>
    private const int EnoughMs = 120_000;

    private readonly FakeShards _shards = new();
    private readonly FakeGateway _gateway;

    public CallRunnerTests() => _gateway = new FakeGateway(_shards);

    public void Dispose() => _gateway.Dispose();

    [Fact, Trait("Hazard", "34"), Trait("Hazard", "36")]
    public async Task Whatever_is_lost_increments_on_many_threads_count_once_each()
    {
        var random = new Random(1);
        _shards.Draw = _ => _shards.DrawAnyTrouble(random); // The shards draw one at a time.
        var counts = new ConcurrentBag<int>();
        var unknown = 0;
        await Task.WhenAll(Enumerable.Range(0, 16).Select(client => Task.Run(async () =>
        {
            for (var i = 0; i < 60; i++)
            {
                var answer = await IncrementAsync(timeoutMs: client == 0 ? 5 : EnoughMs);
                if (answer.Code == ResultCode.Ok)
                {
                    counts.Add(int.Parse(Text(answer.Result.Value), CultureInfo.InvariantCulture));
                }
                else if (answer.Code is ResultCode.Indeterminate or ResultCode.SessionExpired)
                {
                    Interlocked.Increment(ref unknown);
                }
                else
                {
                    Assert.Contains(answer.Code, new[] { ResultCode.Overloaded, ResultCode.NoQuorum });
                }
            }
        })));
        _shards.DeliverLate();
        var total = int.Parse(_shards.Counter()!, CultureInfo.InvariantCulture);
        Assert.Equal(counts.Count, counts.Distinct().Count());
        Assert.InRange(total, counts.Count, counts.Count + unknown);
        Assert.True(counts.Count > 300, $"{counts.Count} answers, {unknown} unknown");
    }

    [SimulatedFact]
    public async Task A_process_that_stops_closes_its_sessions()
    {
        await IncrementAsync();
        await _gateway.Runner.CloseSessionsAsync(TimeSpan.FromSeconds(5));
        Assert.Equal(0, _shards.Machine().SessionCount);
        Assert.Equal("2", Text((await IncrementAsync()).Result.Value));
        Assert.Null(_shards.Attempts[^1].WriteIdentity);
    }

    [SimulatedFact]
    public async Task Once_the_process_stops_nobody_waits_for_an_answer_that_will_not_come()
    {
        _shards.Draw = _ => Fate.NotSent;
        var unsent = IncrementAsync();
        _gateway.Dispose();
        Assert.Equal(ResultCode.NoQuorum, (await unsent.Within(TimeSpan.FromMilliseconds(1))).Code);
    }

    private Task<Outcome> IncrementAsync(int timeoutMs = EnoughMs) => _gateway.RunAsync(Command.Increment(Bytes("n"), 1), timeoutMs);
}
