using System.Text;

namespace Flotilla.LongRun.Report;

/// <summary>Draws latency, memory and disk over time as an SVG, with the faults marked.</summary>
internal sealed class Picture
{
    private const int Width = 1000;
    private const int Left = 64;
    private const int Right = Width - 20;
    private const int PanelHeight = 150;
    private const int PanelGap = 46;
    private const int FirstPanel = 100;
    private const int Bottom = FirstPanel + (3 * PanelHeight) + (2 * PanelGap);
    private const int Points = 240;

    private static readonly string[] Colours = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#b8860b", "#555"];

    private readonly StringBuilder _svg = new();
    private readonly TimeSpan _duration;

    private Picture(TimeSpan duration) => _duration = duration;

    public static string Of(Journal journal)
    {
        var picture = new Picture(journal.Writes.Select(static write => write.At).Append(TimeSpan.FromMinutes(1)).Max());
        picture.Mark(journal.Happenings);
        picture.DrawLatency(journal);
        var nodes = journal.Readings.GroupBy(static reading => reading.Node, StringComparer.Ordinal).ToList();
        picture.Draw(
            1, "Memory of each node (RSS), MiB", [0, 128, 256, 384, Plan.NodeMemoryMiB], static value => value,
            nodes.Select(node => picture.LineOf(node.Key, node.Select(static one => (one.At, (double)(one.Resident >> 20 ?? 0))), 1)));
        picture.Draw(
            2, "Disk of each node, GB", [0, 2, 4, 6, 8], static value => value,
            nodes.Select(node => picture.LineOf(node.Key, node.Select(static one => (one.At, one.Disk / 1e9)), 0.5)));
        picture.DrawTime();
        return $"""
            <svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {Width} {Bottom + 30}" font-family="sans-serif" font-size="12">
            <rect width="100%" height="100%" fill="#fff"/>
            {picture._svg}</svg>

            """;
    }

    private double XOf(TimeSpan time) => Math.Round(Left + ((Right - Left) * Math.Min(1, time / _duration)), 1);

    private Line LineOf(string name, IEnumerable<(TimeSpan At, double Value)> values, double percentile) => new(
        name,
        [.. values.GroupBy(one => (int)(Points * (one.At / _duration)), static one => one.Value).OrderBy(static part => part.Key)
            .Select(part => (XOf(_duration * part.Key / Points), Verdict.Percentile(part, percentile)))]);

    private void Mark(IEnumerable<Happening> happenings)
    {
        Write(Left, 16, "▼ a node is killed   ○ a node is frozen. A fault is shaded until the cluster has healed.");
        foreach (var (kind, text, from, to) in happenings)
        {
            var (x, width) = (XOf(from), Math.Max(1, Math.Round(XOf(to) - XOf(from), 1)));
            if (kind == HappeningKind.Work)
            {
                _svg.AppendLine($"""<rect x="{x}" y="40" width="{width}" height="4" fill="{Colours[0]}"/>""");
                Write(x, 36, text);
                continue;
            }

            var fill = kind == HappeningKind.LargeFault ? "#fbdcc8" : "#eee";
            _svg.AppendLine($"""<rect x="{x}" y="{FirstPanel}" width="{width}" height="{Bottom - FirstPanel}" fill="{fill}"/>""");
            var label = kind switch
            {
                HappeningKind.Kill => "▼",
                HappeningKind.Freeze => "○",
                _ => text,
            };
            Write(x - 4, kind == HappeningKind.LargeFault ? 60 : 75, label);
        }
    }

    private void DrawLatency(Journal journal) => Draw(
        0, "Latency of writes, ms", [1, 10, 100, 1000, 10_000], static ms => Math.Log10(Math.Max(1, ms)),
        [LineOf("median", journal.Writes, 0.5), LineOf("slowest", journal.Writes, 1), LineOf("p99", journal.Writes, 0.99)]);

    private void Draw(int panel, string title, double[] ticks, Func<double, double> scale, IEnumerable<Line> lines)
    {
        var top = FirstPanel + (panel * (PanelHeight + PanelGap));
        Write(Left, top - 8, title, """font-weight="bold" """);
        foreach (var tick in ticks)
        {
            _svg.AppendLine($"""<path d="M{Left} {YOf(tick)}H{Right}" stroke="#ccc"/>""");
            Write(Left - 6, YOf(tick) + 4, $"{tick:N0}", """text-anchor="end" """);
        }

        foreach (var (index, line) in lines.Index())
        {
            var points = string.Join(' ', line.Points.Select(point => $"{point.X},{YOf(point.Value)}"));
            _svg.AppendLine($"""<polyline points="{points}" fill="none" stroke="{Colours[index]}" stroke-width="1.3"/>""");
            Write(Left + 260 + (70 * index), top - 8, line.Name, $"""fill="{Colours[index]}" font-weight="bold" """);
        }

        double YOf(double value) => Math.Round(top + (PanelHeight * (1 - (scale(value) / scale(ticks[^1])))), 1);
    }

    private void DrawTime()
    {
        var step = TimeSpan.FromMinutes(_duration.TotalMinutes > 20 ? 10 : 1);
        for (var time = TimeSpan.Zero; time <= _duration; time += step)
        {
            Write(XOf(time), Bottom + 18, $"{time.TotalMinutes} min", """text-anchor="middle" """);
        }
    }

    private void Write(double x, double y, string text, string style = "") =>
        _svg.AppendLine($"""<text {style}x="{x}" y="{y}">{text}</text>""");

    private sealed record Line(string Name, (double X, double Value)[] Points);
}
