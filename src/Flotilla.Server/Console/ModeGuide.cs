using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Server.Status;

namespace Flotilla.Server.Console;

/// <summary>Describes the five replication modes for the console, with the effect of each in this cluster.</summary>
internal static class ModeGuide
{
    /// <summary>All modes, the default first.</summary>
    public static IReadOnlyList<ModeChoice> Of(ClusterStatus status)
    {
        // Shards may differ, so the smallest one decides how many failures are survived.
        var voters = status.Shards.Select(static shard => shard.Voters.Count).DefaultIfEmpty(0).Min();
        var config = ClusterDocuments.Config(status);
        var toleratedFailures = Math.Max(0, (voters - 1) / 2);
        var availability = toleratedFailures == 0
            ? "Writes stop when a node fails: there are too few replicas."
            : $"Writes continue while {toleratedFailures} of {voters} replicas {(toleratedFailures == 1 ? "is" : "are")} down";
        return
        [
            Choice("raft", "CP", "No acknowledged write is lost, and every read sees the newest one. All commands work.",
                "When a leader dies, its shards accept no writes until another one is elected: a few hundred milliseconds.",
                $"A write takes one round trip to the other nodes and one disk sync. {availability}{(toleratedFailures == 0 ? "" : ".")}"),
            Choice(
                "sync", "CP",
                "Like raft, but a write is on every in-sync replica before it is acknowledged. "
                + "It survives the loss of all disks but one.",
                "When a replica fails, writes are refused until it is removed from the in-sync set, after 10 s by default.",
                $"A write waits for the slowest of {voters} disks instead of the median one."),
            Choice("chain", "CP", "Like sync. The leader sends each write once, and the replicas pass it on to each other.",
                "Like sync. Each replica in the chain adds a hop to the latency.",
                $"A write passes {Math.Max(0, voters - 1)} hops, one after the other. Large values need less of the leader's network."),
            Choice("quorum", "CP", "Each key is linearizable, and no leader is needed: when a replica dies, clients continue immediately.",
                "Compare-and-swap, increments, transactions, watches, and the collections, queues and scripts of Redis are refused.",
                $"A write takes two round trips and two disk syncs. {availability}{(toleratedFailures == 0 ? "" : ", without a pause.")}"),
            Choice("async", "AP", "Every replica accepts reads and writes on its own, even during a network partition.",
                "Refuses everything that quorum refuses. Reads may be stale. If two replicas write the same key, the later write wins. "
                + "A lost disk loses the writes that it had not sent yet.",
                $"A write takes one disk sync and no round trip. Writes continue while 1 of {voters} replicas is up."),
        ];

        ModeChoice Choice(string mode, string cap, string promise, string risk, string performance) =>
            new(
                mode, cap, promise, risk, performance, ModeOutlook.Of(config, mode), status.Shards.Any(shard => shard.Mode == mode),
                ShellLine.Flotilla($"mode {mode}"));
    }
}
