using Flotilla.Client;

namespace Flotilla.Cli.Bench;

/// <summary>Runs a benchmark: fills, warms up, measures and reports.</summary>
/// <param name="plan">What to measure.</param>
/// <param name="filling">The transport that writes the records before the run. It may retry, since these writes are not measured.</param>
/// <param name="transport">The transport to measure.</param>
/// <param name="shards">Maps keys to shards, to report write gaps by shard.</param>
/// <param name="history">Records every operation, or null.</param>
/// <param name="say">Receives progress messages.</param>
/// <param name="time">The clock.</param>
internal sealed class BenchRun(
    BenchPlan plan, IBenchTransport filling, IBenchTransport transport, ShardMap shards, HistoryWriter? history, Action<string> say,
    TimeProvider time)
{
    private const int MaxFillBatchKeys = 100;
    private const int MaxFillBatchBytes = 64 << 10;

    // The client number in the history for the puts that fill the keys before the run.
    private const int FillingClient = -1;

    private readonly OperationSource _operations = new(plan);
    private readonly Tally _tally = new(shards, plan.Rate is not null);

    /// <summary>The error that has ended the run early, because no retry would help; else null.</summary>
    public CallError? Refusal => _tally.Refusal;

    /// <summary>Runs to the end or until <paramref name="stop"/>, and reports what was measured. Null if nothing was measured.</summary>
    public async Task<BenchReport?> RunAsync(CancellationToken stop)
    {
        if (plan.Fill && !await FillAsync(stop))
        {
            return null;
        }

        var rateLimiter = plan.Rate is { } rate ? new RateLimiter(rate / plan.Batch, time) : null;
        var clients = new BenchClient[plan.Clients];
        for (var i = 0; i < clients.Length; i++)
        {
            clients[i] = new BenchClient(i, plan, _operations, transport, _tally, history, rateLimiter, time);
        }

        using var end = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var running = clients.Select(client => Task.Run(() => RunClientAsync(client, end), CancellationToken.None)).ToArray();
        await PauseAsync(plan.WarmUp, end.Token);

        var from = Now();
        var cpuAtStart = Environment.CpuUsage.TotalTime;
        _tally.Begin(from);
        rateLimiter?.SkipOverdue();
        var seconds = await ReportEachSecondAsync([.. clients.Select(client => client.Latencies)], from, end.Token);
        var to = Now();
        _tally.End(to);
        var cpuUsed = Environment.CpuUsage.TotalTime - cpuAtStart;
        await end.CancelAsync();
        await Task.WhenAll(running);
        return BenchReport.Of(plan, [.. clients.Select(client => client.Latencies)], _tally, from, to, cpuUsed, seconds);
    }

    private async Task RunClientAsync(BenchClient client, CancellationTokenSource end)
    {
        await client.RunAsync(end.Token);
        if (Refusal is not null)
        {
            await end.CancelAsync();
        }
    }

    private long Now() => time.Microseconds();

    // Does not throw when cancelled, so that an interrupted benchmark still reports its results.
    private async Task PauseAsync(TimeSpan pause, CancellationToken stop) =>
        await Task.Delay(pause, time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    // A timer may fire a moment early. Then pause again, so that no line of the report covers only that moment.
    private async Task PauseUntilAsync(long endMicroseconds, CancellationToken stop)
    {
        do
        {
            await PauseAsync(TimeSpan.FromMicroseconds(Math.Max(0, endMicroseconds - Now())), stop);
        }
        while (Now() < endMicroseconds && !stop.IsCancellationRequested);
    }

    /// <summary>Writes every key once. Reports a failure and returns false.</summary>
    private async Task<bool> FillAsync(CancellationToken stop)
    {
        say($"writing {plan.Keys} keys …");
        var batchSize = Math.Clamp(MaxFillBatchBytes / (plan.KeyBytes + plan.ValueBytes.Max), 1, MaxFillBatchKeys);
        var options = new ParallelOptions { MaxDegreeOfParallelism = plan.Clients, CancellationToken = stop };
        CallError? failure = null;
        var batchCount = (plan.Keys + batchSize - 1) / batchSize;
        await Parallel.ForAsync(0, batchCount, options, async (batch, interrupted) =>
        {
            var first = batch * batchSize;
            var random = new Random(plan.Seed + first);
            var puts = Enumerable.Range(first, Math.Min(batchSize, plan.Keys - first)).Select(number => _operations.Fill(number, random));
            failure = await PutBatchAsync([.. puts], interrupted) ?? failure;
        });
        if (failure is not null && Refusal is null)
        {
            say($"could not write all keys: {failure.Message} ({failure.Code})");
        }

        return failure is null;
    }

    /// <summary>
    /// Repeats puts until each has a definite outcome. The values stay the same, so a repeated put does no harm. Returns an error, or null.
    /// </summary>
    private async Task<CallError?> PutBatchAsync(List<BenchOperation> puts, CancellationToken stop)
    {
        CallError? failure = null;
        while (puts.Count > 0 && Refusal is null)
        {
            stop.ThrowIfCancellationRequested();
            var start = Now();
            var answers = puts.Count == 1 ? [await filling.SendAsync(puts[0])] : await filling.SendAsync(puts);
            var end = Now();
            for (var i = 0; i < puts.Count; i++)
            {
                if (history is not null)
                {
                    var (_, key, value, _) = puts[i];
                    await history.AddAsync(new HistoryEntry(FillingClient, "put", key, value, start, end, answers[i].Outcome, null));
                }

                if (answers[i].Outcome == CallOutcome.Failed)
                {
                    _tally.Refusal ??= answers[i].Error; // Without all keys there is nothing to measure.
                }

                if (answers[i].Outcome != CallOutcome.Unknown)
                {
                    failure = answers[i].Error ?? failure;
                }
            }

            puts = [.. puts.Where((_, i) => answers[i].Outcome == CallOutcome.Unknown)];
        }

        return failure;
    }

    /// <summary>Waits until the measured time is over, and prints a line for each second. All times are in microseconds.</summary>
    private async Task<List<BenchSecond>> ReportEachSecondAsync(Latencies[] clients, long from, CancellationToken stop)
    {
        var lines = new List<BenchSecond>();
        var totalBefore = new LatencyHistogram();
        long errorsBefore = 0;
        var to = from + (long)plan.Duration.TotalMicroseconds;
        for (var next = from + 1_000_000; !stop.IsCancellationRequested && Now() < to; next += 1_000_000)
        {
            await PauseUntilAsync(Math.Min(next, to), stop);

            // The histograms are cumulative, so this second is their present sum minus the sum of a second ago.
            var total = Latencies.Sum(clients);
            var second = new LatencyHistogram();
            second.Add(total);
            second.Subtract(totalBefore);
            var errors = _tally.ErrorCount;
            var elapsedSeconds = Math.Round((Now() - from) / 1e6, 1);
            var line = new BenchSecond(
                elapsedSeconds, second.Count, second.Percentile(50), second.Percentile(99), second.Max, errors - errorsBefore);
            totalBefore = total;
            errorsBefore = errors;
            lines.Add(line);
            say($"{line.Second,5:0.0} s {line.Operations,9:N0} ops  p50 {line.P50 / 1000.0,7:0.00}  "
                + $"p99 {line.P99 / 1000.0,7:0.00}  max {line.Max / 1000.0,8:0.00} ms  errors {line.Errors}");
        }

        return lines;
    }
}
