using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Disk;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Progress;

/// <summary>
/// Detects that this node makes no progress, whatever the cause, and makes it give up leadership (docs/internals/storage.md). Such a node
/// still sends heartbeats, so no other node would replace it.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Each component retries its own work, and reports a <see cref="Stall"/> while that keeps failing or hangs. Slow work is not a
/// stall.</item>
/// <item>During a stall the node hands over its leaderships, accepts none, is not ready, and names the cause.</item>
/// <item>All that ends when the work succeeds.</item>
/// <item>A lack of space on a low disk is left to <see cref="DiskMonitor"/>. That node stays ready, because deletes must reach it.</item>
/// </list>
/// </remarks>
/// <param name="cluster">Records whether this node avoids leadership.</param>
/// <param name="disk">Says whether the disk is low.</param>
/// <param name="handover">Hands over leaderships.</param>
/// <param name="stalls">Returns each component's stall or null, causes before their consequences. It must not block.</param>
/// <param name="log">The log for the beginning and the end of a stall.</param>
internal sealed class ProgressMonitor(
    ClusterState cluster, DiskMonitor disk, Handover handover, Func<IEnumerable<Stall?>> stalls, ILogger log)
    : PeriodicTask("the check of the node's progress")
{
    /// <summary>Work stalls if its attempts fail for so long.</summary>
    public const double FailsForMs = 2000;

    /// <summary>Work in the background stalls if it does not advance for so long.</summary>
    public const double HangsAfterMs = 10_000;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(250);

    private volatile string? _problem;
    private bool _lastCheckFoundStall;

    /// <summary>Why the node makes no progress; null while it does. Any thread.</summary>
    public string? Problem => _problem;

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var stall = stalls().OfType<Stall>().FirstOrDefault(found => !IsLeftToDiskMonitor(found));

        // Two checks in a row must find a stall, since all work appears overdue just after a pause of the whole process.
        var problem = stall is not null && _lastCheckFoundStall ? $"node {cluster.Self} makes no progress: {stall.Cause}" : null;
        _lastCheckFoundStall = stall is not null;
        if (problem is not null && _problem is null)
        {
            log.MakesNoProgress(stall!.Cause);
        }
        else if (problem is null && _problem is not null)
        {
            log.MakesProgressAgain();
        }

        _problem = problem;
        cluster.SetAvoidsLeadership(AvoidanceReason.IsStalled, problem is not null);
        if (problem is not null)
        {
            handover.BeginWhereOthersAreWilling();
        }

        return new(Pause);
    }

    private bool IsLeftToDiskMonitor(Stall stall) => stall.LacksSpace && disk.IsLow;
}
