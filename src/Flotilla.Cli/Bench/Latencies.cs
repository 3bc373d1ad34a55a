namespace Flotilla.Cli.Bench;

/// <summary>Latencies of one client's operations, in microseconds. One writer; others may read meanwhile.</summary>
internal sealed class Latencies
{
    // Created on first use: for 4096 clients all histograms would take half a gigabyte.
    private readonly LatencyHistogram?[] _ofKind = new LatencyHistogram?[Enum.GetValues<OperationKind>().Length];
    private LatencyHistogram? _sinceSent;

    /// <summary>Latencies of one kind of operation, or of all, from when an operation was due.</summary>
    public static LatencyHistogram Sum(IEnumerable<Latencies> clients, OperationKind? kind = null) =>
        kind is { } wantedKind
            ? Sum(clients.Select(client => client._ofKind[(int)wantedKind]))
            : Sum(clients.SelectMany(client => client._ofKind));

    /// <summary>Latencies of all operations from when they were sent; empty without a rate.</summary>
    public static LatencyHistogram SumSinceSent(IEnumerable<Latencies> clients) => Sum(clients.Select(client => client._sinceSent));

    /// <summary>Records a successful operation.</summary>
    /// <param name="kind">The kind of operation.</param>
    /// <param name="sinceDue">Time since it was due.</param>
    /// <param name="sinceSent">Time since it was sent; null without a rate, because an operation is then due when it is sent.</param>
    public void Record(OperationKind kind, long sinceDue, long? sinceSent)
    {
        (_ofKind[(int)kind] ??= new LatencyHistogram()).Record(sinceDue);
        if (sinceSent is { } latency)
        {
            (_sinceSent ??= new LatencyHistogram()).Record(latency);
        }
    }

    private static LatencyHistogram Sum(IEnumerable<LatencyHistogram?> parts)
    {
        var all = new LatencyHistogram();
        foreach (var part in parts)
        {
            if (part is not null)
            {
                all.Add(part);
            }
        }

        return all;
    }
}
