using Flotilla.Contracts;

namespace Flotilla.Cli.Scaling;

/// <summary>The input of the autoscaler: the facts about a cluster that decide how many nodes it should have.</summary>
/// <param name="TimeMs">When the facts were collected, in milliseconds since 1970, by the clock of the node that was asked.</param>
/// <param name="Nodes">All nodes, by <see cref="NodeOrder"/>.</param>
/// <param name="Shards">All shards by number, without removed ones.</param>
/// <param name="NextShard">The number for a new shard.</param>
/// <param name="Load">The latest periods of <see cref="StretchSeconds"/> without a gap, oldest first.</param>
internal sealed record ClusterInfo(
    long TimeMs, IReadOnlyList<NodeInfo> Nodes, IReadOnlyList<ShardInfo> Shards, int NextShard, IReadOnlyList<LoadInfo> Load)
{
    /// <summary>Length of a period in <see cref="Load"/>.</summary>
    public const int StretchSeconds = 10;

    /// <summary>The reason why no node can be started without a <see cref="JoinAddress"/>.</summary>
    public const string NoJoinAddress = "No node says where a new one can join.";

    /// <summary>When members, shards or slots last changed, in milliseconds since 1970; 0 if not within the last hour.</summary>
    public long LastChangeMs { get; init; }

    /// <summary>
    /// When the newest of the present nodes and shards was added, in milliseconds since 1970; 0 if not within the last hour.
    /// </summary>
    public long LastCameMs { get; init; }

    /// <summary>When a node or a shard was last removed, in milliseconds since 1970; 0 if not within the last hour.</summary>
    public long LastWentMs { get; init; }

    /// <summary>Replicas of a shard, taken from the shard with the most.</summary>
    public int Replicas => Shards.Select(static shard => shard.Voters.Count).DefaultIfEmpty().Max();

    /// <summary>The RPC address at which a new node can join; null if no node reports one.</summary>
    public HostPort? JoinAddress => Nodes.FirstOrDefault(static node => node is { IsAlive: true, Rpc: not null })?.Rpc;

    /// <summary>True while slots move between shards.</summary>
    public bool IsMoving { get; init; }

    /// <summary>True if an operator has paused moves of slots.</summary>
    public bool IsPaused { get; init; }
}

/// <summary>A node.</summary>
/// <param name="Name">Its name.</param>
/// <param name="Http">Its HTTP address, or null if unknown.</param>
/// <param name="Leads">Number of shards that it leads.</param>
/// <param name="Replicas">Number of its replicas.</param>
internal sealed record NodeInfo(string Name, string? Http, int Leads, int Replicas)
{
    /// <summary>The node's RPC address, or null if unknown.</summary>
    public HostPort? Rpc { get; init; }

    /// <summary>True if it answers.</summary>
    public bool IsAlive { get; init; } = true;

    /// <summary>True if it was removed: no shard adds it again by itself.</summary>
    public bool IsDrained { get; init; }

    /// <summary>True if its disk is nearly full.</summary>
    public bool IsDiskLow { get; init; }
}

/// <summary>A shard.</summary>
/// <param name="Number">Its number.</param>
internal sealed record ShardInfo(int Number)
{
    /// <summary>The shard's voters.</summary>
    public IReadOnlyList<string> Voters { get; init; } = [];

    /// <summary>True if it has a leader.</summary>
    public bool HasLeader { get; init; } = true;

    /// <summary>True while the shard switches between a mode that uses the Raft log and a leaderless mode (quorum or async).</summary>
    public bool IsSwitching { get; init; }

    /// <summary>True if the shard is joining or leaving the ring, or gets a replica.</summary>
    public bool IsChanging { get; init; }
}

/// <summary>The load of the cluster in one period.</summary>
/// <param name="Requests">Requests per second of all nodes together, including those that get no answer because of the load.</param>
/// <param name="P99">The 99th percentile of the latency of reads or writes, whichever is higher.</param>
/// <param name="Keys">Number of records, without their copies; null while no replica of some shard responds.</param>
/// <param name="MemoryUsed">The average working memory in use on a node, excluding its cache, in bytes.</param>
/// <param name="MemoryBudget">The limit for a node's working memory, in bytes.</param>
/// <param name="DiskShare">The fraction of the usable disk capacity that the records take.</param>
internal sealed record LoadInfo(
    double Requests, TimeSpan P99 = default, long? Keys = 0, double MemoryUsed = 0, double MemoryBudget = 0, double DiskShare = 0);

/// <summary>Sorts nodes in the order in which they are added: n2 before n10.</summary>
internal sealed class NodeOrder : IComparer<string>
{
    private NodeOrder()
    {
    }

    /// <summary>The only instance.</summary>
    public static NodeOrder Instance { get; } = new();

    /// <inheritdoc/>
    public int Compare(string? x, string? y)
    {
        var (left, right) = (Split(x ?? ""), Split(y ?? ""));
        var byName = string.CompareOrdinal(left.Name, right.Name);
        if (byName != 0)
        {
            return byName;
        }

        // The numbers have no leading zeros, so the longer one is the greater one.
        if (left.Number.Length != right.Number.Length)
        {
            return left.Number.Length - right.Number.Length;
        }

        var byNumber = string.CompareOrdinal(left.Number, right.Number);
        return byNumber != 0 ? byNumber : string.CompareOrdinal(x, y);
    }

    private static (string Name, string Number) Split(string text)
    {
        var name = text.TrimEnd(['0', '1', '2', '3', '4', '5', '6', '7', '8', '9']);
        return (name, text[name.Length..].TrimStart('0'));
    }
}
