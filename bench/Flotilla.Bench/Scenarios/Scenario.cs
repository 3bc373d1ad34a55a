using System.Collections.Immutable;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>The servers that a scenario needs. Scenarios with equal setups and numbers of nodes share their clusters.</summary>
/// <param name="Flags">Flags of the nodes. Those of the command line replace them.</param>
/// <param name="IsFresh">Whether each round gets new servers, which then run alone.</param>
/// <param name="Variants">If given, each build runs once with each of these flags.</param>
/// <param name="Owner">The name of a scenario that shares no cluster, because it would disturb the others.</param>
internal sealed record Setup(string Flags = "", bool IsFresh = false, string[]? Variants = null, string? Owner = null)
{
    public static Setup WithAndWithoutTls { get; } = new(Variants: ["", "--secure"]);

    public static Setup Fresh(string flags = "") => new(flags, IsFresh: true);

    public IEnumerable<Target> VariantsOf(Target target) => target.IsPeer || Variants is null
        ? [target]
        : Variants.Select(flags =>
            new Target($"{target.Name} {flags}".TrimEnd(), target.Source, [.. target.Words, .. Target.Split(flags)]));
}

/// <summary>A named measurement.</summary>
/// <param name="Name">Its name on the command line.</param>
/// <param name="Summary">What it measures, for <c>bench/run list</c>.</param>
/// <param name="Round">Measures one target once, and reports the figures. It also serves as the warm-up.</param>
internal sealed record Scenario(string Name, string Summary, Func<Trial, Task> Round)
{
    public Setup Setup { get; init; } = new();

    /// <summary>The other systems that the scenario runs on, besides the builds of Flotilla.</summary>
    public string[] Peers { get; init; } = [];

    /// <summary>Runs once on each cluster, before the warm-up.</summary>
    public Func<Trial, Task> Prepare { get; init; } = static _ => Task.CompletedTask;

    /// <summary>The sizes that the scenario uses. It has no entries for other sizes.</summary>
    public ImmutableDictionary<Size, double> Sizes { get; private init; } =
        ImmutableDictionary<Size, double>.Empty.Add(Size.Nodes, 3).Add(Size.Rounds, 3);

    /// <summary>The sizes, written as command-line options. The setter leaves sizes that it does not name unchanged.</summary>
    public string Options
    {
        get => string.Join(' ', Size.All.Where(Sizes.ContainsKey).Select(size => $"{size.Option} {Sizes[size]}"));
        init => Sizes = Sizes.SetItems(
            Target.Split(value).Chunk(2).Select(static pair => KeyValuePair.Create(Size.Of(pair[0]), double.Parse(pair[1]))));
    }

    public Scenario With(Size size, double value) => this with { Sizes = Sizes.SetItem(size, value) };

    public bool RunsOn(Target target) => !target.IsPeer || Peers.Contains(target.Source, StringComparer.Ordinal);
}
