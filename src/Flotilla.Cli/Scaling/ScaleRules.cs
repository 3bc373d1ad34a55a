namespace Flotilla.Cli.Scaling;

/// <summary>When a cluster gets more or fewer nodes. A limit that is null does not count.</summary>
internal sealed record ScaleRules
{
    /// <summary>The least number of nodes.</summary>
    public required int MinNodes { get; init; }

    /// <summary>The largest number of nodes.</summary>
    public required int MaxNodes { get; init; }

    /// <summary>Shards for each node.</summary>
    public int ShardsPerNode { get; init; } = 1;

    /// <summary>Requests a second for each node.</summary>
    public int? Requests { get; init; }

    /// <summary>The limit for the 99th percentile of the latency.</summary>
    public TimeSpan? P99 { get; init; }

    /// <summary>The fraction of its working memory that a node may use, from 0 to 1.</summary>
    public double? Memory { get; init; }

    /// <summary>The fraction of the usable disk capacity that the records may take, from 0 to 1.</summary>
    public double? Disk { get; init; }

    /// <summary>Records in each shard.</summary>
    public int? Keys { get; init; }

    /// <summary>How long the load must be above a limit, or well below, before nodes are added or removed.</summary>
    public TimeSpan For { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>How long to wait after the last change of nodes, shards or slots.</summary>
    public TimeSpan CoolDown { get; init; } = TimeSpan.FromMinutes(5);
}
