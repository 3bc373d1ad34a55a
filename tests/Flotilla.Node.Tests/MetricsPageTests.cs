using System.Text;
using System.Text.Json;
using System.Text.RegularExpressions;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;

namespace Flotilla.Node.Tests;

/// <summary>docs/reference/metrics.md lists every metric in the code, and the dashboard and the alerts in deploy/ use only those.</summary>
public sealed partial class MetricsPageTests(MetricCatalog catalog) : IClassFixture<MetricCatalog>
{
    private const string Update =
        "FLOTILLA_UPDATE=1 dotnet run -c Release --project tests/Flotilla.Node.Tests -- -class '*MetricsPageTests'";

    private const int PatternMs = 10_000;

    // Prometheus itself adds these labels.
    private static readonly string[] OfEveryTarget = ["instance", "job"];

    [GeneratedRegex("\"[^\"]*\"", RegexOptions.None, PatternMs)]
    private static partial Regex Quoted();

    [GeneratedRegex(@"(?<metric>\w+)\s*\{(?<labels>[^}]*)\}", RegexOptions.None, PatternMs)]
    private static partial Regex Selector();

    [GeneratedRegex(@"(?<label>\w+)\s*(?:=~|!~|!=|=)", RegexOptions.None, PatternMs)]
    private static partial Regex Matcher();

    [GeneratedRegex(@"\b(?:by|without|on|ignoring|group_left|group_right)\s*\((?<labels>[^)]*)\)", RegexOptions.None, PatternMs)]
    private static partial Regex Grouping();

    [GeneratedRegex(@"\{[^}]*\}|\[[^\]]*\]", RegexOptions.None, PatternMs)]
    private static partial Regex Bracketed();

    [GeneratedRegex(@"(?<![\w.])[A-Za-z_]\w*(?!\s*\(|\w)", RegexOptions.None, PatternMs)]
    private static partial Regex Word();

    [GeneratedRegex(@"\{\{\s*(?:\$labels\.)?(?<label>[a-z_]\w*)\s*\}\}", RegexOptions.None, PatternMs)]
    private static partial Regex Shown();

    [GeneratedRegex(@"^label_values\((?<query>.+),\s*(?<label>\w+)\)$", RegexOptions.None, PatternMs)]
    private static partial Regex LabelValues();

    [Fact]
    public async Task The_page_lists_every_metric()
    {
        var rendered = Render();
        if (Environment.GetEnvironmentVariable("FLOTILLA_UPDATE") == "1")
        {
            await File.WriteAllTextAsync(
                Path.Combine(WorkTree.Root, "docs/reference/metrics.md"), rendered, TestContext.Current.CancellationToken);
            return;
        }

        Assert.True(
            await ReadAsync("docs/reference/metrics.md") == rendered,
            $"docs/reference/metrics.md does not match the metrics in the code. Regenerate it and commit it: {Update}");
    }

    [Fact]
    public void Every_metric_says_what_it_is_and_is_named_as_it_is_shown()
    {
        foreach (var metric in catalog.Metrics.Values)
        {
            Assert.Matches("^flotilla_[a-z_]+$", metric.Name);
            Assert.Equal(metric.Type == "counter", metric.Name.EndsWith("_total", StringComparison.Ordinal));
            Assert.EndsWith(".", metric.Help, StringComparison.Ordinal);
        }
    }

    [Fact]
    public async Task The_dashboard_shows_metrics_that_exist()
    {
        using var dashboard = JsonDocument.Parse(await ReadAsync("deploy/grafana-dashboard.json"));
        var panels = dashboard.RootElement.GetProperty("panels").EnumerateArray().ToList();
        Assert.Equal(panels.Count, panels.Select(static panel => panel.GetProperty("id").GetInt32()).Distinct().Count());
        var targets = panels.Where(static panel => panel.TryGetProperty("targets", out _))
            .SelectMany(static panel => panel.GetProperty("targets").EnumerateArray())
            .ToList();
        Assert.NotEmpty(targets);
        foreach (var target in targets)
        {
            Check(target.GetProperty("expr").GetString()!, target.GetProperty("legendFormat").GetString()!);
        }

        var variables = dashboard.RootElement.GetProperty("templating").GetProperty("list").EnumerateArray();
        var queries = variables.Select(static variable => LabelValues().Match(variable.GetProperty("query").GetString()!));
        foreach (var match in queries.Where(static query => query.Success))
        {
            Check(match.Groups["query"].Value, $"{{{{{match.Groups["label"].Value}}}}}");
        }
    }

    [Fact]
    public async Task Every_alert_asks_for_metrics_that_exist_and_says_what_to_do()
    {
        var alerts = (await ReadAsync("deploy/prometheus-alerts.yaml")).Split("- alert: ")[1..];
        Assert.NotEmpty(alerts);
        foreach (var alert in alerts)
        {
            foreach (var key in new[] { "for", "severity", "summary", "description" })
            {
                Assert.Matches($@"\b{key}: \S", alert);
            }

            // An expression ends with its line, or with the last of the following lines that are indented further.
            var expression = Regex.Match(
                alert, @"^ {8}expr: (?:>-(?<lines>(?:\n {10}.*)+)|(?<lines>.*))$", RegexOptions.Multiline,
                TimeSpan.FromMilliseconds(PatternMs));
            Assert.True(expression.Success, alert);
            Check(expression.Groups["lines"].Value, alert);
        }
    }

    [Theory]
    [InlineData("flotilla_shard_keyz")]
    [InlineData("sum(rate(flotila_calls_total[5m]))")]
    [InlineData("flotilla_shard_keys{node=\"n1\"}")]
    [InlineData("sum by (route) (flotilla_shard_keys)")]
    [InlineData("flotilla_shard_keys_bucket")]
    [InlineData("flotilla_shard_keys", "{{node}}")]
    [InlineData("flotilla_shard_keys", "{{ $labels.node }}")]
    public void A_metric_or_label_that_does_not_exist_is_found(string query, string shown = "") =>
        Assert.ThrowsAny<Xunit.Sdk.XunitException>(() => Check(query, shown));

    /// <summary>Asserts that a query uses only metrics and labels that exist, and that its result has the labels shown.</summary>
    private void Check(string query, string shown)
    {
        var plain = Quoted().Replace(query, "");
        var names = Word().Matches(Bracketed().Replace(Grouping().Replace(plain, ""), "")).Select(static word => word.Value)
            .Except(["and", "or", "unless", "by", "without", "on", "ignoring", "group_left", "group_right"], StringComparer.Ordinal);
        var labels = names.SelectMany(LabelsOf).Concat(OfEveryTarget).ToHashSet(StringComparer.Ordinal);
        foreach (Match selector in Selector().Matches(plain))
        {
            var known = LabelsOf(selector.Groups["metric"].Value).Concat(OfEveryTarget);
            var named = Matcher().Matches(selector.Groups["labels"].Value).Select(static match => match.Groups["label"].Value);
            Assert.Empty(named.Except(known, StringComparer.Ordinal));
        }

        var grouped = Grouping().Matches(plain)
            .SelectMany(static group => group.Groups["labels"].Value.Split([',', ' '], StringSplitOptions.RemoveEmptyEntries));
        var used = grouped.Concat(Shown().Matches(shown).Select(static match => match.Groups["label"].Value));
        Assert.All(used, label => Assert.True(labels.Contains(label), $"{label} is no label in {query}"));
    }

    private IEnumerable<string> LabelsOf(string name)
    {
        if (name == "up")
        {
            return [];
        }

        if (catalog.Metrics.TryGetValue(name, out var metric) && metric.Type != "histogram")
        {
            return metric.Labels;
        }

        var family = Regex.Replace(name, "_(bucket|sum|count)$", "", RegexOptions.ExplicitCapture, TimeSpan.FromMilliseconds(PatternMs));
        var isHistogram = family != name && catalog.Metrics.TryGetValue(family, out metric) && metric.Type == "histogram";
        Assert.True(isHistogram, $"There is no metric {name}.");
        return name.EndsWith("_bucket", StringComparison.Ordinal) ? metric!.Labels.Append("le") : metric!.Labels;
    }

    private string Render()
    {
        var page = new StringBuilder();
        page.Append(
            """
            # Metrics

            This page lists every metric that Flotilla exports. [Monitor](../operate/monitor.md#prometheus) explains how to collect
            the metrics with Prometheus, and which ones to watch first.

            Routers store no data, so they report no values for shards, disk space or working memory.

            """);
        var meters = catalog.Metrics.Values.GroupBy(static metric => TitleOf(metric.Meter), StringComparer.Ordinal);
        foreach (var meter in meters.OrderBy(static meter => meter.Key, StringComparer.Ordinal))
        {
            page.Append($"\n## {meter.Key}\n\n| metric | type | unit | labels | description |\n|---|---|---|---|---|\n");
            foreach (var metric in meter.OrderBy(static metric => metric.Name, StringComparer.Ordinal))
            {
                var labels = string.Join(", ", metric.Labels.Select(static label => $"`{label}`"));
                var help = metric.Help.Replace("|", "\\|", StringComparison.Ordinal);
                page.Append($"| `{metric.Name}` | {metric.Type} | {metric.Unit} | {labels} | {help} |\n");
            }
        }

        return page.Append($"\n<!-- This page is generated from the code. To update it, run: {Update} -->\n").ToString();
    }

    private static string TitleOf(string meter) => meter switch
    {
        "Flotilla.Http" => "HTTP and connections",
        "Flotilla.Node" => "Inside a node",
        "Flotilla.Process" => "The process and its replicas",
        "Flotilla.Redis" => "Redis clients",
        _ => meter,
    };

    private static Task<string> ReadAsync(string path) =>
        File.ReadAllTextAsync(Path.Combine(WorkTree.Root, path), TestContext.Current.CancellationToken);
}
