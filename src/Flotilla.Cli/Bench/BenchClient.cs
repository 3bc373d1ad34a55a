using Flotilla.Client;

namespace Flotilla.Cli.Bench;

/// <summary>One client of a benchmark. Sends a request, waits for the answer, and sends the next one.</summary>
/// <param name="number">The client's number, for its random choices and for the history.</param>
/// <param name="plan">What to measure.</param>
/// <param name="operations">Chooses the operations.</param>
/// <param name="transport">Sends the requests.</param>
/// <param name="tally">Counts the outcomes.</param>
/// <param name="history">Records every operation, or null.</param>
/// <param name="rateLimiter">When to send each request; null for at once.</param>
/// <param name="time">The clock.</param>
internal sealed class BenchClient(
    int number,
    BenchPlan plan,
    OperationSource operations,
    IBenchTransport transport,
    Tally tally,
    HistoryWriter? history,
    RateLimiter? rateLimiter,
    TimeProvider time)
{
    private readonly Random _random = new(plan.Seed + number);

    /// <summary>Latencies of this client's operations.</summary>
    public Latencies Latencies { get; } = new();

    /// <summary>
    /// Runs until <paramref name="stop"/> or a final refusal. Then waits for the request under way, because the history needs its outcome.
    /// </summary>
    public async Task RunAsync(CancellationToken stop)
    {
        while (!stop.IsCancellationRequested && tally.Refusal is null)
        {
            long? due = null;
            if (rateLimiter is not null)
            {
                try
                {
                    due = await rateLimiter.NextAsync(stop);
                }
                catch (OperationCanceledException)
                {
                    return;
                }
            }

            if (plan.Batch > 1)
            {
                await SendBatchAsync(due);
            }
            else
            {
                await SendAsync(operations.Next(_random), due);
            }
        }
    }

    // "due" is when the rate limiter wanted the request to be sent, in microseconds; null if the benchmark has no rate.
    private async Task SendAsync(BenchOperation operation, long? due)
    {
        var sent = time.Microseconds();
        BenchAnswer answer;
        if (operation.Kind == OperationKind.ReadModifyWrite)
        {
            // The history gets the read and the write as two operations. The tally counts both together as one.
            var get = new BenchOperation(OperationKind.Get, operation.Key);
            answer = await transport.SendAsync(get);
            await RecordAsync(get, sent, time.Microseconds(), answer);
            if (answer.Outcome is CallOutcome.Ok or CallOutcome.NotFound)
            {
                var putSent = time.Microseconds();
                answer = await transport.SendAsync(operation with { Kind = OperationKind.Put });
                await RecordAsync(operation, putSent, time.Microseconds(), answer);
            }
        }
        else
        {
            answer = await transport.SendAsync(operation);
            await RecordAsync(operation, sent, time.Microseconds(), answer);
        }

        tally.Count(Latencies, operation, new OperationTimes(due ?? sent, sent, time.Microseconds()), answer);
    }

    private async Task SendBatchAsync(long? due)
    {
        var batch = new BenchOperation[plan.Batch];
        for (var i = 0; i < batch.Length; i++)
        {
            batch[i] = operations.Next(_random);
        }

        var sent = time.Microseconds();
        var answers = await transport.SendAsync(batch);
        var times = new OperationTimes(due ?? sent, sent, time.Microseconds());
        for (var i = 0; i < batch.Length; i++)
        {
            await RecordAsync(batch[i], sent, times.Answered, answers[i]);
            tally.Count(Latencies, batch[i], times, answers[i]);
        }
    }

    private ValueTask RecordAsync(in BenchOperation operation, long sent, long answered, in BenchAnswer answer)
    {
        if (history is null || operation.Kind == OperationKind.Scan)
        {
            return default;
        }

        var (_, key, value, _) = operation;
        var name = value is null ? "get" : "put";
        return history.AddAsync(new HistoryEntry(number, name, key, value, sent, answered, answer.Outcome, answer.Read));
    }
}
