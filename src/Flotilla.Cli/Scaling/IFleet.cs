namespace Flotilla.Cli.Scaling;

/// <summary>
/// Starts and stops node processes for the autoscaler. The autoscaler repeats a call until the cluster shows the result, so each method
/// must be idempotent.
/// </summary>
internal interface IFleet
{
    /// <summary>
    /// Starts nodes until the cluster has <paramref name="total"/>. Each new node joins by itself. Returns null, or the reason for a
    /// failure.
    /// </summary>
    Task<string?> StartAsync(int total, ClusterInfo info, CancellationToken stop);

    /// <summary>
    /// Stops a node that is a member of no shard, after which <paramref name="left"/> nodes remain. Returns null, or the reason for a
    /// failure.
    /// </summary>
    Task<string?> EndAsync(NodeInfo node, int left, CancellationToken stop);
}
