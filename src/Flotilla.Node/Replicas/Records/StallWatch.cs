using Flotilla.Node.Cluster;

namespace Flotilla.Node.Replicas.Records;

/// <summary>Notices a disk that keeps replicas waiting. A leader that waits still sends its heartbeats, so it must hand over.</summary>
internal sealed class StallWatch(ClusterState cluster, RecordReaders readers, ReplicaHost host, Handover handover)
    : PeriodicTask("the check for a slow disk")
{
    private const double LongestReadMs = 2000;

    /// <summary>Checkpoints lag if writes wait at so many checks in a row.</summary>
    private const int LagChecks = 5;

    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);

    private int _lags;

    /// <summary>A read has had no answer for long. Any thread.</summary>
    public bool ReadsHang { get; private set; }

    /// <summary>A warning for operators, or null. Any thread.</summary>
    public string? Warning { get; private set; }

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> LookAsync(CancellationToken stop)
    {
        var hangs = ReadsHang = readers.LongestWaitMs > LongestReadMs;
        _lags = host.Replicas.Any(static hosted => hosted.Cache.Lags) ? _lags + 1 : 0;
        Warning = hangs ? $"the disk of node {cluster.Self} does not answer reads of records, so others lead if they can. Check that disk"
            : _lags >= LagChecks ? $"the checkpoints of node {cluster.Self} lag, so writes wait for them. Write less, or get a faster disk"
            : null;
        cluster.SetReluctance(Reluctance.CannotRead, hangs);
        if (hangs)
        {
            handover.Begin();
        }

        return new(Pause);
    }
}
