using System.Globalization;

namespace Flotilla.Bench.Scenarios;

/// <summary>A numeric parameter of a scenario, which a command-line option can change.</summary>
internal sealed record Size(string Option, double Least, double Most, bool IsWhole = true)
{
    public static readonly Size Nodes = new("--nodes", 1, 15);
    public static readonly Size Clients = new("--clients", 1, 10_000);
    public static readonly Size Pipeline = new("--pipeline", 1, 1000);
    public static readonly Size Records = new("--records", 2, 2_000_000_000);
    public static readonly Size ValueBytes = new("--value-bytes", 12, 16 << 20);
    public static readonly Size WarmUp = new("--warm-up", 0, 86_400, IsWhole: false);
    public static readonly Size Seconds = new("--seconds", 0.1, 86_400, IsWhole: false);
    public static readonly Size Rounds = new("--rounds", 1, 1000);
    public static readonly Size[] All = [Nodes, Clients, Pipeline, Records, ValueBytes, WarmUp, Seconds, Rounds];

    public static Size Of(string option) => Array.Find(All, size => size.Option == option)
        ?? throw new UsageException($"there is no option {option}. Node flags go behind '--'. See: bench/run --help");

    /// <summary>Parses the option's values. Only <see cref="Clients"/> may have several.</summary>
    public double[] Parse(string[] values)
    {
        if (values.Length == 0 || (values.Length > 1 && this != Clients))
        {
            throw Wrong(string.Join(' ', values));
        }

        return Array.ConvertAll(values, text =>
            double.TryParse(text, NumberStyles.Float, provider: null, out var number) && Allows(number) ? number : throw Wrong(text));
    }

    private bool Allows(double number) => number >= Least && number <= Most && (!IsWhole || double.IsInteger(number));

    private UsageException Wrong(string text) =>
        new($"{Option} needs a {(IsWhole ? "whole " : "")}number from {Least} to {Most:N0}, but got '{text}'");
}
