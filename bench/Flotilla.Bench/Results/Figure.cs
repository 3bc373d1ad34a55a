namespace Flotilla.Bench.Results;

/// <summary>How the values of all rounds are combined into one.</summary>
internal enum Summary
{
    Median,
    Maximum,
    Sum,
}

/// <summary>One measured number. Its name has the unit, and heads its column.</summary>
internal sealed record Figure(string Name, double Value, Summary Summary = Summary.Median)
{
    /// <summary>The name of the figure for the CPU time that all servers together used per operation.</summary>
    public const string ServerTime = "servers' µs";

    /// <summary>The name of the figure for the operations per second.</summary>
    public const string Rate = "a second";

    /// <summary>Whether a table also shows the figure's ratio to that of the first build.</summary>
    public bool IsCompared { get; init; }

    /// <summary>Combines the figures of one name from several rounds.</summary>
    public static double Summarize(IReadOnlyList<Figure> rounds)
    {
        var values = rounds.Select(static figure => figure.Value).Order().ToArray();
        return rounds[0].Summary switch
        {
            Summary.Maximum => values[^1],
            Summary.Sum => values.Sum(),
            _ => (values[(values.Length - 1) / 2] + values[values.Length / 2]) / 2,
        };
    }

    public static string Format(double value) => value switch
    {
        >= 100 => $"{value:N0}",
        >= 10 => $"{value:0.#}",
        _ => $"{value:0.##}",
    };

    public override string ToString() => $"{Format(Value)} {Name}";
}
