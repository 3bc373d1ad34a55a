using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Ownership;

namespace Flotilla.Cli.Status;

/// <summary>
/// A preview for <c>flotilla ring</c>: which slots would move in an upgrade to the newest version of the hash ring (the assignment of slots
/// to shards), and whether the nodes have enough free space for them.
/// </summary>
/// <param name="Shards">The "flow" of each shard: the slots, records and bytes that would move into it and out of it.</param>
/// <param name="Nodes">Needed and free space by node.</param>
internal sealed record RingOutlook(IReadOnlyList<ShardFlow> Shards, IReadOnlyList<NodeOutlook> Nodes)
{
    /// <summary>Total number of slots that would move.</summary>
    public int Moving => Shards.Sum(static flow => flow.Out.Slots);

    /// <summary>Asks the nodes for the size of their replicas and their free space.</summary>
    public static async Task<RingOutlook> CollectAsync(
        FlotillaClient client, StatusDocument status, CancellationToken cancel)
    {
        var overview = (await ClusterOverview.CollectAsync(client, cancel)).Document;
        var overviewByShard = overview?.Shards.ToDictionary(static shard => shard.Id) ?? [];
        RingShare[] shares = [.. status.Shards.Select(shard => ShareOf(shard, overviewByShard.GetValueOrDefault(shard.Id)))];
        var flows = RingPreview.Of(shares, Ring.Newest, new RingEdit.None());
        var nodes = (overview?.Nodes ?? []).Select(node => new NodeOutlook(node.Id, NeededBytes(node, status, flows), FreeBytes(node)));
        return new RingOutlook(flows, [.. nodes]);
    }

    /// <summary>The slots that a shard owns.</summary>
    public static SlotSet SlotsOf(ShardDocument shard) =>
        SlotSet.Of(shard.Ranges.Select(static range => SlotRange.Of(range[0], range[1])));

    /// <summary>What a shard holds now: its slots, and its data if that is known.</summary>
    private static RingShare ShareOf(ShardDocument shard, ShardOverview? overview) =>
        new(new ShardId(shard.Id), SlotsOf(shard), shard.State is "active") { Records = overview?.Keys ?? 0, Bytes = overview?.Bytes ?? 0 };

    /// <summary>
    /// A node needs space for its final growth, and for the slots that are in flight, because a shard keeps the records of a moving slot
    /// until the other shard has them. Only a few moves run at a time.
    /// </summary>
    private static long NeededBytes(NodeOverview node, StatusDocument status, IReadOnlyList<ShardFlow> flows)
    {
        var shardsOfNode = status.Shards
            .Where(shard => shard.Voters.Concat(shard.Learners).Contains(node.Id, StringComparer.Ordinal))
            .Select(static shard => shard.Id)
            .ToHashSet();
        var flowsOfNode = flows.Where(flow => shardsOfNode.Contains(flow.Shard.Value)).ToList();
        var netGrowth = flowsOfNode.Sum(static flow => flow.In.Bytes - flow.Out.Bytes);

        // This estimate assumes that all incoming slots of a shard have the same size.
        var limits = new MoveLimits();
        var maxSlotsInFlight = limits.Moves * limits.SlotsPerMove;
        var bytesInFlight = flowsOfNode.Where(static flow => flow.In.Slots > 0)
            .Sum(flow => flow.In.Bytes * Math.Min(flow.In.Slots, maxSlotsInFlight) / flow.In.Slots);
        return Math.Max(0, netGrowth) + bytesInFlight;
    }

    /// <summary>The free space on the node's disk, or its free memory if it reports no disk. Null if it has reported neither.</summary>
    private static long? FreeBytes(NodeOverview node)
    {
        if (node.Memory is not { } memory)
        {
            return null;
        }

        return memory.Storage?.Room ?? Math.Max(0, memory.Budget - memory.Used);
    }
}

/// <summary>A node.</summary>
/// <param name="Node">Its name.</param>
/// <param name="Needs">The most space that it needs for moves, in bytes, beyond what it uses now.</param>
/// <param name="Free">Bytes by which its data may grow; null if it did not report that.</param>
internal sealed record NodeOutlook(string Node, long Needs, long? Free)
{
    /// <summary>Whether the node has enough free space, in words.</summary>
    public string Fits => Free switch
    {
        null => "unknown: it does not answer",
        { } free when Needs <= free => "yes",
        _ => "no: give it a larger disk, or its slots wait",
    };
}
