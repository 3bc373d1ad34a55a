using System.Globalization;
using System.Text.RegularExpressions;
using Flotilla.LongRun.Cluster;

namespace Flotilla.LongRun.Report;

/// <summary>Judges what only the whole run can show.</summary>
internal static partial class Verdict
{
    /// <summary>A freeze lasts up to 9 s, and the client gives a frozen node 6 s.</summary>
    public static readonly TimeSpan EffectOfFault = TimeSpan.FromSeconds(15);

    public static void CheckLatency(Journal journal)
    {
        var (at, ms) = journal.Writes.MaxBy(static write => write.Ms);
        Claim.That(ms <= EffectOfFault.TotalMilliseconds, $"a write has taken {ms:0} ms, until {at.TotalSeconds:0} s");
    }

    /// <summary>Each election must follow a fault. A handover is no election: the new leader asks for no pre-votes.</summary>
    public static void CheckElections(Journal journal, Fleet fleet)
    {
        var leaderships = fleet.Nodes.SelectMany(LeadershipsOf).Where(one => one.At > journal.Began).ToList();
        var elections = leaderships.FindAll(static one => one.IsElected);
        Claim.That(elections.Count > 0, "the logs show no election");
        foreach (var (at, _, line) in elections)
        {
            var since = journal.Happenings.Where(static one => one.Kind != HappeningKind.Work).Select(one => at - journal.Began - one.From);
            Claim.That(since.Any(static time => time >= TimeSpan.Zero && time <= EffectOfFault), $"an election without a fault: {line}");
        }

        journal.Say($"elections: each of {elections.Count} followed a fault; {leaderships.Count - elections.Count} handovers");
    }

    /// <summary>Compares the last fifth of the run with the second, at the node that was never killed.</summary>
    public static void CheckMemory(Journal journal, Node spared, Plan plan)
    {
        var readings = journal.Readings.Where(reading => reading.Node == spared.Id).ToList();
        var fifths = readings.Chunk((readings.Count / 5) + 1).ToList();
        Compare("process", static reading => reading.Resident);
        Compare("data beside the cache", static reading => reading.Data);
        Compare("program", static reading => reading.Program);

        void Compare(string what, Func<Reading, long?> bytesOf)
        {
            var medians = fifths.ConvertAll(fifth => Percentile(fifth.Select(bytesOf).OfType<long>().Select(MiB), 0.5));
            var found = $"memory of {spared.Id}, {what}: {string.Join(", ", medians.Select(static one => $"{one:0}"))} MiB in the fifths";
            journal.Say(found);
            Claim.That(medians.TrueForAll(static one => one > 0), $"readings are missing: {found}");
            Claim.That(!plan.FillsCaches || medians[^1] <= (1.05 * medians[1]) + 8, $"it grows: {found}");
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

    private static IEnumerable<(DateTimeOffset At, bool IsElected, string Line)> LeadershipsOf(Node node) =>
        from line in File.ReadLines(node.Log).Select(static line => RoleChange().Match(line))
        where line.Success && line.Groups["role"].Value != "Candidate"
        group line by int.Parse(line.Groups["shard"].Value, CultureInfo.InvariantCulture) into shard
        from change in shard.Zip(shard.Skip(1))
        where change.Second.Groups["role"].Value == "Leader"
        select (TimeOf(change.Second), change.First.Groups["role"].Value == "PreCandidate", change.Second.Value);

    private static double MiB(long bytes) => bytes / (double)(1 << 20);

    private static DateTimeOffset TimeOf(Match line) => DateTimeOffset.Parse(line.Groups["time"].Value, CultureInfo.InvariantCulture);

    [GeneratedRegex(@"^(?<time>\S+) .*Shard (?<shard>\d+): this node is (?<role>\w+).*", RegexOptions.None, matchTimeoutMilliseconds: 1000)]
    private static partial Regex RoleChange();
}
