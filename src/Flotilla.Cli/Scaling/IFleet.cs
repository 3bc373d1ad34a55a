namespace Flotilla.Cli.Scaling;

/// <summary>Starts and stops node processes. The methods are called again until the cluster shows the result.</summary>
internal interface IFleet
{
    /// <summary>Starts the missing nodes, each so that it joins by itself. Returns null, or the reason for a failure.</summary>
    Task<string?> StartAsync(int total, ClusterInfo info, CancellationToken stop);

    /// <summary>Stops a node that is a member of no shard. Returns null, or the reason for a failure.</summary>
    Task<string?> EndAsync(NodeInfo node, int left, CancellationToken stop);
}
