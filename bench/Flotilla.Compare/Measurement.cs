using System.Globalization;

namespace Flotilla.Compare;

/// <summary>The result for one system, operation and number of clients. Processes exchange it as a line with tabs.</summary>
internal sealed record Measurement(
    string System,
    string Operation,
    int Clients,
    double PerSecond,
    double P50,
    double P99,
    double CpuMicroseconds,
    double ContextSwitches,
    long Errors)
{
    public static Measurement Parse(string line)
    {
        var cells = line.Split('\t');
        double Number(int cell) => double.Parse(cells[cell], CultureInfo.InvariantCulture);
        return new(cells[0], cells[1], (int)Number(2), Number(3), Number(4), Number(5), Number(6), Number(7), (long)Number(8));
    }

    public override string ToString() => string.Create(
        CultureInfo.InvariantCulture,
        $"{System}\t{Operation}\t{Clients}\t{PerSecond:F0}\t{P50:F2}\t{P99:F2}\t{CpuMicroseconds:F1}\t{ContextSwitches:F2}\t{Errors}");
}
