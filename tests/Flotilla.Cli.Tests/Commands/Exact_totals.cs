using Flotilla.Cli.Commands;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Whether <c>quota set</c> trusts the total of <c>GET /sizes</c>.</summary>
public sealed class Exact_totals
{
    private const string OfRelease190 =
        "There are too many prefixes to count all. The total is right, but a row may be too low or missing.";

    [Theory]
    [InlineData(true, "Any words.", true)]
    [InlineData(false, OfRelease190, false)]
    [InlineData(null, OfRelease190, true)]
    [InlineData(null, "Any words.", false)]
    public void The_field_decides_and_only_without_it_the_warning(bool? field, string warning, bool expected) =>
        Assert.Equal(expected, EvictionNotice.IsTotalExact(new SizesDocument(1, 1, [], [], [warning]) { TotalIsExact = field }));
}
