using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Tests;

/// <summary>The statistics of rounds, and their tables.</summary>
public sealed class ReportTests
{
    [Theory]
    [InlineData(new double[] { 7 }, 7, 7, 7)]
    [InlineData(new double[] { 100, 1, 4 }, 4, 100, 105)]
    [InlineData(new double[] { 9, 1, 2, 5 }, 3.5, 9, 17)]
    public void Rounds_become_their_median_maximum_or_sum(double[] rounds, double median, double maximum, double sum)
    {
        Assert.Equal([median, maximum, sum], [Of(Summary.Median), Of(Summary.Maximum), Of(Summary.Sum)]);

        double Of(Summary summary) => Figure.Summarize([.. rounds.Select(value => new Figure("x", value, summary))]);
    }

    [Fact]
    public void A_warm_up_outlasts_a_short_plateau_and_ends_when_the_rate_has_stopped_rising()
    {
        var progress = new WarmUpProgress();
        var steadyAfterRound = new List<bool>();
        foreach (var rate in new[] { 100, 101, 150, 140, 152 })
        {
            progress.Add("", [new Figure(Figure.Rate, rate)]);
            progress.EndRound();
            steadyAfterRound.Add(progress.IsSteady);
        }

        Assert.Equal([false, false, false, false, true], steadyAfterRound);
    }

    [Fact]
    public void A_compared_figure_shows_its_ratio_to_the_first_build()
    {
        Target[] targets = [Target.Parse("old"), Target.Parse("new")];
        var report = new Report(targets);
        report.Add(new Sample("zadd", "", targets[0], [new(Figure.Rate, 1), new("bytes", 800) { IsCompared = true }]));
        report.Add(new Sample("zadd", "", targets[1], [new(Figure.Rate, 1), new("bytes", 200) { IsCompared = true }]));

        using var output = new StringWriter();
        report.Write(output);
        Assert.Contains("| 200 (× 0.25) |", output.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void A_table_has_spreads_the_errors_of_any_round_and_ratios_to_the_first_target_and_the_first_build()
    {
        Target[] targets = [Target.Parse("redis"), Target.Parse("old"), Target.Parse("new")];
        var report = new Report(targets);
        Add(2, 3000, 10);
        Add(1, 500, 40);
        Add(0, 1000, 4);
        Add(2, 1200, 30, new Figure("errors", 2, Summary.Sum));
        Add(2, 1500, 20);

        using var output = new StringWriter();
        report.Write(output);
        Assert.Equal(
            """
            set

            | target | a second               | ÷ redis | ÷ old | servers' µs   | µs ÷ redis | µs ÷ old | errors |
            | ------ | ---------------------- | ------- | ----- | ------------- | ---------- | -------- | ------ |
            | redis  | 1,000                  | 1.00    | 2.00  | 4             | 1.00       | 0.10     |        |
            | old    | 500                    | 0.50    | 1.00  | 40            | 10.00      | 1.00     |        |
            | new    | 1,500 (1,200 to 3,000) | 1.50    | 3.00  | 20 (10 to 30) | 5.00       | 0.50     | 2      |
            """,
            output.ToString().Trim(),
            ignoreLineEndingDifferences: true);

        void Add(int target, double rate, double time, params Figure[] further) =>
            report.Add(new Sample("set", "", targets[target], [new("a second", rate), new(Figure.ServerTime, time), .. further]));
    }
}
