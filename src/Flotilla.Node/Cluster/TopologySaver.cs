using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Cluster;

/// <summary>
/// Writes the gossip table to the disk in the background: once a second, and at once after a change of users, because a node that starts
/// alone relies on the stored users. Thread-safe.
/// </summary>
/// <param name="write">Replaces the file.</param>
internal sealed class TopologySaver(Action<byte[]> write) : PeriodicTask(What)
{
    private const string What = "storing the routing table";

    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    private Unsaved? _due;

    /// <summary>Sets the table to write.</summary>
    public void Offer(GossipTable table, ulong clusterId) => Volatile.Write(ref _due, new Unsaved(table, clusterId));

    /// <summary>Writes the last table during a graceful shutdown, after this task has stopped.</summary>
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
            write(TableCodec.Encode(due.Table, due.ClusterId));
            Interlocked.CompareExchange(ref _due, null, due); // A newer table that was offered meanwhile stays due.
        }
    }

    private sealed record Unsaved(GossipTable Table, ulong ClusterId);
}
