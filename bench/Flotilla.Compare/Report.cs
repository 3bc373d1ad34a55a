using System.Globalization;

namespace Flotilla.Compare;

/// <summary>Prints the medians of all rounds as Markdown tables, with a column for each system and protocol.</summary>
internal sealed class Report(IReadOnlyList<Measurement> measurements, TextWriter to)
{
    private static readonly (string Id, string Name)[] Names =
    [
        ("etcd", "etcd"), ("etcd-leader", "etcd leader"), ("flotilla", "gRPC"), ("flotilla-leader", "gRPC leader"),
        ("flotilla-http", "HTTP"), ("flotilla-auto", "AutoBatch"), ("redis", "Redis"), ("garnet", "Garnet"),
        ("flotilla-resp", "RESP leader"), ("flotilla-resp-all", "RESP"), ("flotilla-resp-lease", "RESP lease"),
        ("stackexchange", "StackExchange.Redis"),
        ("flotilla-client", "FlotillaClient"), ("flotilla-database", "FlotillaDatabase"),
    ];

    private static readonly (string Of, string To)[] Ratios =
    [
        ("flotilla", "etcd"), ("flotilla-leader", "etcd-leader"), ("flotilla-http", "etcd-leader"), ("flotilla-auto", "etcd-leader"),
        ("flotilla-resp", "redis"), ("flotilla-resp", "garnet"), ("flotilla-resp", "etcd"), ("flotilla-resp-all", "redis"),
        ("flotilla-resp-lease", "redis"),
        ("flotilla-database", "stackexchange"), ("flotilla-database", "flotilla-client"), ("flotilla-database", "flotilla-auto"),
    ];

    public void Write()
    {
        Table("a second", Names.Select(system => (system.Name, Cell(system.Id, m => m.PerSecond, "N0"))));
        Table("ratio", Ratios.Select(ratio => ($"{NameOf(ratio.Of)} ÷ {NameOf(ratio.To)}", (Cells)(point =>
            Text(Median(point, ratio.Of, m => m.PerSecond) / Median(point, ratio.To, m => m.PerSecond), "F2")))));
        Table("p50 / p99 ms", Names.Select(system =>
            (system.Name, Both(Cell(system.Id, m => m.P50, "F2"), Cell(system.Id, m => m.P99, "F2")))));
        Table("CPU µs / context switches of all servers, per record", Names.Select(system =>
            (system.Name, Both(Cell(system.Id, m => m.CpuMicroseconds, "N1"), Cell(system.Id, m => m.ContextSwitches, "F2")))));
        foreach (var failed in measurements.Where(m => m.Errors > 0))
        {
            to.WriteLine($"{failed.Errors} errors: {NameOf(failed.System)}, {failed.Operation}, {failed.Clients} clients");
        }
    }

    private delegate string Cells((string Operation, int Clients) point);

    private static string Text(double number, string format) =>
        double.IsNaN(number) ? "" : number.ToString(format, CultureInfo.InvariantCulture);

    private static string NameOf(string system) => Names.First(name => name.Id == system).Name;

    private static Cells Both(Cells first, Cells second) => point => first(point) is "" ? "" : $"{first(point)} / {second(point)}";

    private Cells Cell(string system, Func<Measurement, double> figure, string format) =>
        point => Text(Median(point, system, figure), format);

    /// <summary>Leaves out the columns and rows without figures.</summary>
    private void Table(string what, IEnumerable<(string Name, Cells Cell)> all)
    {
        var points = measurements.Select(m => (m.Operation, m.Clients)).Distinct().ToArray();
        var columns = all.Where(column => points.Any(point => column.Cell(point) != "")).ToArray();
        Line([what, "clients", .. columns.Select(column => column.Name)]);
        Line(Enumerable.Repeat("---", columns.Length + 2));
        foreach (var point in points.Where(point => columns.Any(column => column.Cell(point) != "")))
        {
            Line([point.Operation, $"{point.Clients}", .. columns.Select(column => column.Cell(point))]);
        }

        to.WriteLine();
    }

    private void Line(IEnumerable<string> cells) => to.WriteLine($"| {string.Join(" | ", cells)} |");

    private double Median((string Operation, int Clients) point, string system, Func<Measurement, double> figure)
    {
        var values = measurements.Where(m => m.System == system && (m.Operation, m.Clients) == point).Select(figure).Order().ToArray();
        return values.Length == 0 ? double.NaN : (values[(values.Length - 1) / 2] + values[values.Length / 2]) / 2;
    }
}
