using System.Globalization;
using System.Text.RegularExpressions;
using Flotilla.LongRun.Cluster;

namespace Flotilla.LongRun.Report;

/// <summary>Judges what only the whole run can show.</summary>
internal static partial class Verdict
{
    /// <summary>In a shorter run, caches and tables are still filling.</summary>
    private static readonly TimeSpan LongEnoughForGrowth = TimeSpan.FromMinutes(30);

    private static readonly TimeSpan HandoverTime = TimeSpan.FromSeconds(3);

    /// <summary>Each new leader must follow a fault, or a handover that the old leader has announced.</summary>
    public static void CheckElections(Journal journal, Fleet fleet)
    {
        var lines = fleet.Nodes.SelectMany(static node => File.ReadLines(node.Log)).Select(static line => Leadership().Match(line))
            .Where(static line => line.Success)
            .Select(line => (At: TimeOf(line) - journal.Began, Shard: line.Groups["shard"].Value, Line: line))
            .Where(static line => line.At > TimeSpan.Zero)
            .ToLookup(static line => line.Line.Groups["handover"].Success);
        foreach (var (at, shard, line) in lines[false])
        {
            var hasCause = journal.Happenings.Any(one => one.Kind != HappeningKind.Work && one.From <= at && at <= one.To)
                || lines[true].Any(handover => handover.Shard == shard && (at - handover.At).Duration() < HandoverTime);
            Claim.That(hasCause, $"an election without a fault: {line}");
        }

        journal.Say($"elections: each of {lines[false].Count()} followed a fault or one of {lines[true].Count()} handovers");
    }

    /// <summary>Compares the last fifth of the run with the second, at the node that was never killed.</summary>
    public static void CheckMemory(Journal journal, Node spared, Plan plan)
    {
        var readings = journal.Readings.Where(reading => reading.Node == spared.Id).ToList();
        var fifths = readings.Chunk((readings.Count / 5) + 1).ToList();
        Compare("process", static reading => reading.Resident);
        Compare("data beside the cache", static reading => reading.Data);

        void Compare(string what, Func<Reading, long?> bytesOf)
        {
            var medians = fifths.ConvertAll(fifth => Percentile(fifth.Select(bytesOf).OfType<long>().Select(MiB), 0.5));
            var found = $"memory of {spared.Id}, {what}: {string.Join(", ", medians.Select(static one => $"{one:0}"))} MiB in the fifths";
            journal.Say(found);
            Claim.That(plan.Duration < LongEnoughForGrowth || medians[^1] <= (1.05 * medians[1]) + 8, $"it grows: {found}");
        }
    }

    public static string Summary(Journal journal)
    {
        var latencies = journal.Writes.Select(static write => write.Ms).ToList();
        var counts = journal.Happenings.CountBy(static one => one.Kind).Select(static kind => $"{kind.Key} {kind.Value}");
        return $"happenings: {string.Join(", ", counts)}\n"
            + $"{latencies.Count:N0} writes: p50 {Percentile(latencies, 0.5):0.0} ms, p99 {Percentile(latencies, 0.99):0} ms, "
            + $"longest {Percentile(latencies, 1):0} ms\n"
            + $"most memory of a node {journal.Readings.Max(static reading => reading.Resident) >> 20} MiB; "
            + $"most disk of all nodes and backups {journal.PeakDiskBytes / 1e9:0.0} GB";
    }

    /// <summary>0 if there are no values.</summary>
    public static double Percentile(IEnumerable<double> values, double share)
    {
        var sorted = values.Order().DefaultIfEmpty().ToList();
        return sorted[(int)(share * (sorted.Count - 1))];
    }

    private static double MiB(long bytes) => bytes / (double)(1 << 20);

    private static DateTimeOffset TimeOf(Match line) => DateTimeOffset.Parse(line.Groups["time"].Value, CultureInfo.InvariantCulture);

    [GeneratedRegex(
        @"^(?<time>\S+) .*Shard (?<shard>\d+): (?:this node is Leader|(?<handover>leadership goes)).*",
        RegexOptions.None, matchTimeoutMilliseconds: 1000)]
    private static partial Regex Leadership();
}
