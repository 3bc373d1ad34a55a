using System.Globalization;
using Flotilla.Cli.Output;

namespace Flotilla.Cli.Bench;

/// <summary>Prints a report as tables.</summary>
internal static class BenchTables
{
    private static readonly string[] Columns = ["count", "per second", "mean ms", "p50 ms", "p90 ms", "p99 ms", "p99.9 ms", "max ms"];

    /// <summary>Prints everything except the lines for each second, which were printed during the run.</summary>
    public static void Write(Shell shell, BenchReport report)
    {
        WriteLatencies(
            shell, report, $"{report.Mix}, {report.Clients} clients, {report.Seconds:0.0} s", "operation",
            ("put", report.Writes), ("get", report.Reads), ("scan", report.Scans), ("read-modify-write", report.ReadModifyWrites));
        if (report.Rate is { } rate)
        {
            WriteLatencies(
                shell, report, $"{Whole(rate.PerSecond)} a second: {report.Operations} of {rate.Due} done", "latency",
                ("since due", rate.SinceDue), ("since sent", rate.SinceSent));
        }

        if (report.LongestWriteGap is { } longest)
        {
            var gaps = new Grid("longest window without a successful write", "shard", "ms", "began at s");
            gaps.Add("all", Fraction(longest.Milliseconds), Fraction(longest.BeganAtSecond));
            foreach (var gap in report.WriteGapsByShard)
            {
                gaps.Add(Whole(gap.Shard ?? 0), Fraction(gap.Milliseconds), Fraction(gap.BeganAtSecond));
            }

            gaps.Write(shell);
        }

        if (report.Errors.Count > 0)
        {
            var errors = new Grid($"errors ({report.UnknownWrites} writes of unknown outcome)", "code", "count");
            foreach (var (code, count) in report.Errors)
            {
                errors.Add(code, Whole(count));
            }

            errors.Write(shell);
        }

        shell.Err.WriteLine(string.Create(
            CultureInfo.InvariantCulture,
            $"client CPU: {report.ClientCpuSeconds:0.00} s, {report.ClientCpuMicrosecondsPerOperation:0.0} us per operation"));
    }

    private static void WriteLatencies(
        Shell shell, BenchReport report, string title, string firstColumn,
        params ReadOnlySpan<(string Name, LatencySummary? Latency)> lines)
    {
        // The spare columns are left out if the terminal is too narrow.
        var grid = new Grid(title, [firstColumn, .. Columns]) { Spare = ["mean ms", "p99.9 ms"] };
        foreach (var (name, latency) in lines)
        {
            if (latency is var (count, mean, p50, p90, p99, p999, max))
            {
                grid.Add(name, Whole(count), Whole(count / report.Seconds), Ms(mean), Ms(p50), Ms(p90), Ms(p99), Ms(p999), Ms(max));
            }
        }

        grid.Write(shell);
    }

    private static string Whole(double number) => number.ToString("0", CultureInfo.InvariantCulture);

    private static string Fraction(double number) => number.ToString("0.0##", CultureInfo.InvariantCulture);

    private static string Ms(double microseconds) => (microseconds / 1000).ToString("0.00", CultureInfo.InvariantCulture);
}
