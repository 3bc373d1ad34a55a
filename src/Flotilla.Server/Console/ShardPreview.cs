using System.Globalization;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Ownership;

namespace Flotilla.Server.Console;

/// <summary>
/// Predicts for the web console how many slots and records would move if a shard were added or removed, and whether the nodes have the
/// capacity for them. <see cref="RingPreview"/> computes the flows: what each shard would receive (<c>In</c>) and give away (<c>Out</c>).
/// Pure functions.
/// </summary>
internal static class ShardPreview
{
    /// <summary>The slots and records that a new shard would get.</summary>
    public static PreviewPart OfAdding(ClusterStatus status, IReadOnlyList<ProcessReport> reports)
    {
        // Numbers are never reused, even if their shard was removed.
        var next = new ShardId(status.Shards.Select(static shard => shard.Shard.Value).Append(status.HighestShard.Value).Max() + 1);
        return Of(status, reports, new RingEdit.Add(next), next, $"Shard {next} would take", ShellLine.Flotilla($"add-shard {next}"));
    }

    /// <summary>The shards that would get the slots of a removed shard; null if there is no such shard, or no other one.</summary>
    public static PreviewPart? OfRemoving(ClusterStatus status, IReadOnlyList<ProcessReport> reports, ShardId shard) =>
        status.Shards.Any(known => known.Shard == shard) && status.Shards.Count(static known => known.State == "active") > 1
            ? Of(
                status, reports, new RingEdit.Remove(shard), shard, $"Shard {shard} would hand over",
                ShellLine.Flotilla($"remove-shard {shard}"))
            : null;

    private static PreviewPart Of(
        ClusterStatus status, IReadOnlyList<ProcessReport> reports, RingEdit edit, ShardId subject, string sentenceStart, string command)
    {
        var shares = status.Shards.Select(shard => ShareOf(shard, reports)).ToArray();
        var ringVersion = status.Shards.Select(static shard => shard.Ring).DefaultIfEmpty(Ring.Newest).Max();
        var flows = RingPreview.Of(shares, ringVersion, edit);
        var moving = flows.Aggregate(default(Flow), static (sum, flow) => sum + flow.Out);
        var fullNode = NodeWithoutCapacity(status, reports, flows);
        var amount = string.Create(
            CultureInfo.InvariantCulture,
            $"{sentenceStart} {moving.Slots:N0} slots with about {moving.Records:N0} records ({Size(moving.Bytes)}).");
        var fits = fullNode is null;
        var sentence = fits ? amount : $"{amount} That does not fit on {fullNode}: give it a larger disk, or add a node.";

        // The subject is the shard that is added or removed. Every move has it at one end, and one of the other shards at the other.
        var moves = flows.Where(flow => flow.Shard != subject && flow.In.Slots + flow.Out.Slots > 0)
            .Select(flow => edit is RingEdit.Add
                ? new FlowPart(flow.Shard.Value, subject.Value, flow.Out.Slots, flow.Out.Records, flow.Out.Bytes)
                : new FlowPart(subject.Value, flow.Shard.Value, flow.In.Slots, flow.In.Records, flow.In.Bytes));
        return new PreviewPart(sentence, fits, moving.Slots, moving.Records, moving.Bytes, [.. moves], command);
    }

    // What a shard owns now: its slots, and the records and bytes of its largest replica.
    private static RingShare ShareOf(ShardStatus shard, IReadOnlyList<ProcessReport> reports)
    {
        var replicas = reports.SelectMany(static process => process.Report.Replicas)
            .Where(replica => replica.Shard == shard.Shard && !replica.IsRemoved)
            .ToArray();
        return new RingShare(
            shard.Shard, SlotSet.Of(shard.Ranges.Select(static range => SlotRange.Of(range.First, range.Last))),
            shard.State == "active")
        {
            Records = replicas.Select(static replica => replica.Keys).DefaultIfEmpty(0).Max(),
            Bytes = replicas.Select(static replica => replica.Bytes).DefaultIfEmpty(0).Max(),
        };
    }

    /// <summary>
    /// The node that would run out of capacity; null if none would. The nodes of a new shard are not known yet, so the shard must fit on
    /// any node.
    /// </summary>
    private static string? NodeWithoutCapacity(ClusterStatus status, IReadOnlyList<ProcessReport> reports, IReadOnlyList<ShardFlow> flows)
    {
        foreach (var process in reports.Where(static process => !process.IsRouter && process.Report.Latest.MemoryBudget > 0))
        {
            var latest = process.Report.Latest;

            // For a node that reports no usable space, the capacity is what is left of 95% of its memory budget.
            var space = latest.UsableSpace > 0 ? latest.UsableSpace : (latest.MemoryBudget * 95 / 100) - latest.MemoryUsed;
            var incomingBytes = flows.Where(flow => MayBeHostedBy(process.Name, flow.Shard, status)).Sum(static flow => flow.In.Bytes);
            if (incomingBytes > space)
            {
                return process.Name.ToString();
            }
        }

        return null;
    }

    // True if the node is a voter of the shard, or if the shard does not exist yet.
    private static bool MayBeHostedBy(NodeId node, ShardId shard, ClusterStatus status) =>
        status.Shards.FirstOrDefault(known => known.Shard == shard) is not { } existing || existing.Voters.Contains(node);

    private static string Size(long bytes) => bytes switch
    {
        < 1 << 20 => string.Create(CultureInfo.InvariantCulture, $"{bytes / 1024.0:0.#} KiB"),
        < 1 << 30 => string.Create(CultureInfo.InvariantCulture, $"{bytes / (double)(1 << 20):0.#} MiB"),
        _ => string.Create(CultureInfo.InvariantCulture, $"{bytes / (double)(1 << 30):0.#} GiB"),
    };
}
