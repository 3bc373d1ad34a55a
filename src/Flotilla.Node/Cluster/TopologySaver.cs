using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Writes the gossip table to the disk in the background: once a second, and at once after a change of users. A node that starts
/// alone goes by those users. Thread-safe.
/// </summary>
/// <param name="write">Replaces the file.</param>
internal sealed class TopologySaver(Action<byte[]> write) : PeriodicTask(What)
{
    private const string What = "storing the routing table";

    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    private Tuple<GossipTable, ulong>? _due;

    /// <summary>Sets the table to write.</summary>
    public void Offer(GossipTable table, ulong clusterId) => Volatile.Write(ref _due, Tuple.Create(table, clusterId));

    /// <summary>Writes the last table at a clean stop, after this task has ended.</summary>
    public void KeepAtEnd() => Obstacles.Try(What, Write);

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        Write();
        return new(Period);
    }

    private void Write()
    {
        if (Volatile.Read(ref _due) is { } due)
        {
            write(TableCodec.Encode(due.Item1, due.Item2));
            Interlocked.CompareExchange(ref _due, null, due); // Keeps a newer table.
        }
    }
}
