namespace Flotilla.Cli.Bench;

/// <summary>Result of a benchmark. Latencies are in microseconds and count successful operations only.</summary>
/// <param name="Mix">put, get, mixed, or the letter of a YCSB workload.</param>
/// <param name="Clients">Clients, each with one request at a time.</param>
/// <param name="Seconds">Measured time.</param>
/// <param name="Operations">Successful operations.</param>
/// <param name="PerSecond">Successful operations per second.</param>
/// <param name="Writes">Latencies of writes, or null.</param>
/// <param name="Reads">Latencies of reads, or null.</param>
/// <param name="Errors">Failed operations by code.</param>
/// <param name="Refused">Failed operations that the cluster refused for good.</param>
/// <param name="UnknownWrites">Failed writes whose outcome is unknown.</param>
/// <param name="LongestWriteGap">The longest time without a successful write, or null if there were no writes.</param>
/// <param name="WriteGapsByShard">The longest time without a successful write, for each shard.</param>
/// <param name="ClientCpuSeconds">CPU time of this process while measuring.</param>
/// <param name="ClientCpuMicrosecondsPerOperation">That CPU time divided by the number of successful operations.</param>
/// <param name="PerSecondLines">Results of each second.</param>
/// <param name="Scans">Latencies of scans, or null.</param>
/// <param name="ReadModifyWrites">Latencies of a read together with the put after it, or null.</param>
/// <param name="Rate">How well the benchmark kept to its rate; null without a rate.</param>
internal sealed record BenchReport(
    string Mix, int Clients, double Seconds, long Operations, double PerSecond, LatencySummary? Writes, LatencySummary? Reads,
    IReadOnlyDictionary<string, long> Errors, long Refused, long UnknownWrites, GapDocument? LongestWriteGap,
    IReadOnlyList<GapDocument> WriteGapsByShard, double ClientCpuSeconds, double ClientCpuMicrosecondsPerOperation,
    IReadOnlyList<BenchSecond> PerSecondLines,
    LatencySummary? Scans, LatencySummary? ReadModifyWrites, RateReport? Rate)
{
    /// <summary>Measurements of all clients between two times, which are given in microseconds.</summary>
    public static BenchReport Of(
        BenchPlan plan, IReadOnlyList<Latencies> clients, Tally tally, long from, long to, TimeSpan cpu, IReadOnlyList<BenchSecond> lines)
    {
        LatencySummary? Summary(OperationKind kind) => LatencySummary.Of(Latencies.Sum(clients, kind));
        var all = Latencies.Sum(clients);
        var seconds = Math.Max((to - from) / 1e6, 1e-6);
        var writes = plan.Workload.Writes;
        var longestGap = writes ? GapDocument.Of(null, tally.Gaps.Longest(to)) : null;
        IReadOnlyList<GapDocument> gapsByShard =
            writes ? [.. tally.Gaps.LongestByShard(to).Select(gap => GapDocument.Of(gap.Shard, (gap.Length, gap.Begin)))] : [];
        var cpuPerOperation = all.Count == 0 ? 0 : Math.Round(cpu.TotalMicroseconds / all.Count, 2);
        var rateReport = plan.Rate is { } rate
            ? new RateReport(rate, (long)(rate * seconds), LatencySummary.Of(all), LatencySummary.Of(Latencies.SumSinceSent(clients)))
            : null;
        return new BenchReport(
            plan.Workload.Name, plan.Clients, Math.Round(seconds, 3), all.Count, Math.Round(all.Count / seconds, 1),
            Summary(OperationKind.Put), Summary(OperationKind.Get), tally.Errors, tally.Refused, tally.UnknownWrites,
            longestGap, gapsByShard, Math.Round(cpu.TotalSeconds, 3), cpuPerOperation, lines,
            Summary(OperationKind.Scan), Summary(OperationKind.ReadModifyWrite), rateReport);
    }
}

/// <summary>How well a benchmark kept to its rate.</summary>
/// <param name="PerSecond">The rate that was asked for, in operations a second.</param>
/// <param name="Due">Operations that were due in the measured time. If fewer were done, the cluster or the clients were too slow.</param>
/// <param name="SinceDue">Latencies from when an operation was due, as everywhere in the report; null if none was done.</param>
/// <param name="SinceSent">Latencies from when an operation was sent. They leave out the wait for a free client.</param>
internal sealed record RateReport(double PerSecond, long Due, LatencySummary? SinceDue, LatencySummary? SinceSent);

/// <summary>Latencies in microseconds.</summary>
internal sealed record LatencySummary(long Count, double Mean, long P50, long P90, long P99, long P999, long Max)
{
    /// <summary>Summary of a histogram; null if it is empty.</summary>
    public static LatencySummary? Of(LatencyHistogram histogram) => histogram.Count == 0 ? null : new LatencySummary(
        histogram.Count, Math.Round(histogram.Mean, 1), histogram.Percentile(50), histogram.Percentile(90), histogram.Percentile(99),
        histogram.Percentile(99.9), histogram.Max);
}

/// <summary>A time without a successful write. <paramref name="Shard"/> is null for all shards together.</summary>
internal sealed record GapDocument(int? Shard, double Milliseconds, double BeganAtSecond)
{
    /// <summary>Converts from microseconds.</summary>
    public static GapDocument Of(int? shard, (long Length, long Begin) gap) =>
        new(shard, Math.Round(gap.Length / 1000.0, 1), Math.Round(gap.Begin / 1e6, 3));
}

/// <summary>One second of a benchmark.</summary>
internal sealed record BenchSecond(double Second, long Operations, long P50, long P99, long Max, long Errors);
