using System.Globalization;

namespace Flotilla.Topology.Tests;

/// <summary>Computes the ring figures in docs/internals/sharding.md, and prints them for each number of shards.</summary>
public sealed class RingFigureTests(ITestOutputHelper output)
{
    [Fact, Slow]
    public void The_table_of_the_ring_in_the_docs_is_what_the_ring_gives()
    {
        var previous = Of(1);
        var figures = new List<Figures> { new(1, 1, 1, 1, 0) };
        for (var shards = 2; shards <= 100; shards++)
        {
            var ring = Of(shards);
            figures.Add(Measure(previous, ring));
            previous = ring;
        }

        foreach (var figure in figures)
        {
            output.WriteLine(Row(figure.Shards.ToString(CultureInfo.InvariantCulture), [figure]));
        }

        var table = string.Join('\n',
            "| shards | smallest and largest shard | most ranges in one shard | slots moved by adding a shard: mean, worst |",
            "|---|---|---|---|",
            Row("2 to 10", figures[1..10]), Row("11 to 30", figures[10..30]),
            Row("31 to 60", figures[30..60]), Row("61 to 100", figures[60..]),
            Row("2 to 60 with any numbers", Drawn()));
        output.WriteLine(table);
        Assert.Contains(table, Page.Text, StringComparison.Ordinal);
        Assert.All(figures, static figure =>
            Assert.True(figure is { Least: >= 0.74, Most: <= 1.1, Ranges: <= 114, Moved: <= 1.24 }, figure.ToString()));
        Assert.InRange(figures.Skip(1).Average(static figure => figure.Moved), 1, 1.07);
    }

    private static List<Figures> Drawn()
    {
        var random = new SplitMix(5);
        var figures = new List<Figures>();
        for (var round = 0; round < 200; round++)
        {
            var numbers = Enumerable.Range(0, 2 + random.Below(59)).Select(_ => 1 + random.Below(1000));
            var shards = numbers.Append(1001).Distinct();
            ShardId[] ids = [.. shards.Select(static s => new ShardId(s))];
            figures.Add(Measure(new Ring(ids[..^1]), new Ring(ids)));
        }

        return figures;
    }

    private static Figures Measure(Ring before, Ring after)
    {
        double ShareOf(double slots) => slots / Slot.Count * after.Shards.Count;
        var shares = after.Shards.Select(shard => ShareOf(after.SlotsOf(shard).Count)).ToArray();
        var moved = Enumerable.Range(0, Slot.Count).Count(
            i => before.Owner(new Slot((ushort)i)) != after.Owner(new Slot((ushort)i)));
        return new Figures(
            shares.Length, shares.Min(), shares.Max(),
            after.Shards.Max(shard => after.SlotsOf(shard).Ranges().Count),
            ShareOf(moved));
    }

    private static string Row(string shards, IReadOnlyList<Figures> of) => string.Create(
        CultureInfo.InvariantCulture,
        $"| {shards} | {of.Min(static f => f.Least):0.00} to {of.Max(static f => f.Most):0.00}"
        + $" | {of.Max(static f => f.Ranges)} | {of.Average(static f => f.Moved):0.00}, {of.Max(static f => f.Moved):0.00} |");

    private static Ring Of(int shards) =>
        new([.. Enumerable.Range(1, shards).Select(s => new ShardId(s))]);

    private sealed record Figures(int Shards, double Least, double Most, int Ranges, double Moved);
}
