using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Results;

/// <summary>The figures of one step of a scenario, on one target in one round. The first figure is the main one.</summary>
internal sealed record Sample(string Title, string Step, Target Target, Figure[] Figures);

/// <summary>Collects samples, and prints them as Markdown tables with a row for each step and target.</summary>
internal sealed class Report(Target[] targets)
{
    private readonly List<Sample> _samples = [];

    public void Add(Sample sample) => _samples.Add(sample);

    public void Write(TextWriter output)
    {
        foreach (var scenario in _samples.GroupBy(static sample => sample.Title, StringComparer.Ordinal))
        {
            output.WriteLine($"\n{scenario.Key}");
            foreach (var table in scenario.GroupBy(static sample => sample.Figures[0].Name, StringComparer.Ordinal))
            {
                var steps = table.GroupBy(static sample => sample.Step, StringComparer.Ordinal);
                WriteTable(output, [.. steps.SelectMany(step => RowsOf([.. step]))]);
            }
        }
    }

    /// <summary>The rows of one step, each as its cells by heading.</summary>
    private IEnumerable<OrderedDictionary<string, string>> RowsOf(Sample[] step)
    {
        var figures = step.GroupBy(static sample => sample.Target).ToDictionary(
            static rounds => rounds.Key,
            static rounds => rounds.SelectMany(static round => round.Figures).ToLookup(static one => one.Name, StringComparer.Ordinal));
        var measured = targets.Where(figures.ContainsKey).ToArray();
        var firstBuild = Array.Find(measured, static target => !target.IsPeer);
        var baselines = measured.SkipLast(1).Where(target => target == measured[0] || target == firstBuild).ToArray();
        foreach (var target in measured)
        {
            var row = new OrderedDictionary<string, string>(StringComparer.Ordinal) { ["step"] = step[0].Step, ["target"] = target.Name };
            foreach (var rounds in figures[target])
            {
                var value = Figure.Summarize([.. rounds]);
                row[rounds.Key] = Figure.Format(value);
                if (rounds.First().IsCompared && firstBuild is not null && target != firstBuild)
                {
                    row[rounds.Key] += RatioTo([.. figures[firstBuild][rounds.Key]], value);
                }

                if (rounds.Key != step[0].Figures[0].Name && rounds.Key != Figure.ServerTime)
                {
                    continue;
                }

                row[rounds.Key] += Spread([.. rounds.Select(static figure => figure.Value)]);
                foreach (var baseline in baselines)
                {
                    var heading = rounds.Key == Figure.ServerTime ? $"µs ÷ {baseline.Name}" : $"÷ {baseline.Name}";
                    var ratio = value / Figure.Summarize([.. figures[baseline][rounds.Key]]);
                    row[heading] = double.IsFinite(ratio) ? $"{ratio:F2}" : "";
                }
            }

            yield return row;
        }
    }

    private static string RatioTo(Figure[] baseline, double value)
    {
        var ratio = baseline.Length == 0 ? double.NaN : value / Figure.Summarize(baseline);
        return double.IsFinite(ratio) ? $" (× {ratio:F2})" : "";
    }

    private static string Spread(double[] values) =>
        values.Length == 1 ? "" : $" ({Figure.Format(values.Min())} to {Figure.Format(values.Max())})";

    private static void WriteTable(TextWriter output, OrderedDictionary<string, string>[] rows)
    {
        var headings = rows.SelectMany(static row => row.Keys).Distinct(StringComparer.Ordinal).Where(one => WidestCell(one) > 0).ToArray();
        output.WriteLine();
        WriteLine(static heading => heading, ' ');
        WriteLine(static _ => "", '-');
        foreach (var row in rows)
        {
            WriteLine(heading => row.GetValueOrDefault(heading, ""), ' ');
        }

        int WidestCell(string heading) => rows.Max(row => row.GetValueOrDefault(heading, "").Length);

        void WriteLine(Func<string, string> cellOf, char padding)
        {
            var cells = headings.Select(heading => cellOf(heading).PadRight(Math.Max(heading.Length, WidestCell(heading)), padding));
            output.WriteLine($"| {string.Join(" | ", cells)} |");
        }
    }
}
