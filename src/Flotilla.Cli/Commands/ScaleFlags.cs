using Flotilla.Cli.Flags;
using Flotilla.Cli.Scaling;

namespace Flotilla.Cli.Commands;

/// <summary>Flags for the rules of auto-scaling, shared by <c>autoscale</c>, <c>dev</c> and <c>master</c>.</summary>
internal static class ScaleFlags
{
    private static readonly TimeSpan Longest = TimeSpan.FromMinutes(30);

    /// <summary>Turns auto-scaling on.</summary>
    public static Toggle AutoScale { get; } = new(
        "--autoscale",
        "Add nodes when the load rises, and remove them when it falls");

    private static Flag<int> MaxNodes { get; } = new(
        "--max-nodes", "N", "Maximum number of nodes [default: 2 more than the minimum]", Readers.Number(1, 1000));

    private static Flag<int?> Requests { get; } = new(
        "--requests-per-node", "N|off", "Scale out above this many requests per second per node",
        Readers.OrOff(Readers.Number(1, 100_000_000)), "2000");

    private static Flag<TimeSpan?> P99 { get; } = new(
        "--max-p99", "TIME|off", "Scale out if the p99 latency exceeds this time",
        Readers.OrOff(Readers.Time(TimeSpan.FromMicroseconds(100), TimeSpan.FromMinutes(1))), "off");

    private static Flag<double?> Memory { get; } = new(
        "--memory-share", "SHARE|off", "Scale out if a node uses more than this fraction of its working memory, excluding the cache",
        Readers.OrOff(Readers.Fraction(0.01, 1)), "0.75");

    private static Flag<double?> Disk { get; } = new(
        "--disk-share", "SHARE|off", "Scale out if the records use more than this fraction of the disk capacity for records",
        Readers.OrOff(Readers.Fraction(0.01, 1)), "0.5");

    private static Flag<int?> Keys { get; } = new(
        "--keys-per-shard", "N|off", "Scale out above this many records per shard",
        Readers.OrOff(Readers.Number(1, int.MaxValue)), "off");

    private static Flag<TimeSpan> After { get; } = new(
        "--scale-after", "TIME", "How long a threshold must be exceeded, or the load must stay low, before the cluster scales",
        Readers.Time(TimeSpan.FromSeconds(ClusterInfo.StretchSeconds), Longest), "1m");

    private static Flag<TimeSpan> CoolDown { get; } = new(
        "--cool-down", "TIME", "How long to wait after any change to nodes, shards or slots before scaling again",
        Readers.Time(TimeSpan.Zero, Longest), "5m");

    /// <summary>All flags except <see cref="AutoScale"/>.</summary>
    public static IReadOnlyList<Flag> Rules { get; } = [MaxNodes, Requests, P99, Memory, Disk, Keys, After, CoolDown];

    /// <summary>Whether <see cref="AutoScale"/> is given. Warns of rules without it.</summary>
    public static bool IsOn(Invocation invocation)
    {
        var isOn = invocation.Get(AutoScale);
        if (!isOn)
        {
            invocation.WarnOfUnused(Rules, AutoScale.Name);
        }

        return isOn;
    }

    /// <summary>The rules from the flags.</summary>
    /// <param name="invocation">The command's invocation.</param>
    /// <param name="minNodes">The least number of nodes.</param>
    /// <param name="nodeLimit">The largest possible number of nodes.</param>
    /// <param name="shardsPerNode">Shards for each node.</param>
    public static ScaleRules Read(Invocation invocation, int minNodes, int nodeLimit, int shardsPerNode)
    {
        var maxNodes = invocation.TryGet(MaxNodes, out var given) ? given : Math.Min(nodeLimit, minNodes + 2);
        if (maxNodes < minNodes || maxNodes > nodeLimit)
        {
            throw new UsageException($"{MaxNodes.Name}: a number from {minNodes} to {nodeLimit} is needed, not '{maxNodes}'");
        }

        return new ScaleRules
        {
            MinNodes = minNodes,
            MaxNodes = maxNodes,
            ShardsPerNode = shardsPerNode,
            Requests = invocation.Get(Requests),
            P99 = invocation.Get(P99),
            Memory = invocation.Get(Memory),
            Disk = invocation.Get(Disk),
            Keys = invocation.Get(Keys),
            For = invocation.Get(After),
            CoolDown = invocation.Get(CoolDown),
        };
    }
}
