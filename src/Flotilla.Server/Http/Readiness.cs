using System.Text;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Server.Status;
using Flotilla.Topology;

namespace Flotilla.Server.Http;

/// <summary>The readiness probe, <c>GET /readyz</c>: checks whether the process can serve requests.</summary>
/// <remarks>
/// <para>On a node, each replica must know a leader, and must be admitted, which means that it may vote. Other nodes, its witnesses, must
/// have confirmed that its data directory was not rolled back to an older state. Each voter must also have caught up, because a rolling
/// restart stops the next node as soon as this one is ready. A router, or a node without replicas, must know the owner of each slot and a
/// leader of each shard. No shard may wait for the conversion of its data. A node with a warning, such as a nearly full disk, is ready,
/// because it still serves reads and forwards writes.</para>
/// <para>All checks must pass once. Afterwards a shard without a leader is only a warning: otherwise every node would fail the probe, and
/// none would be left to serve the other shards. From then on the process is unready only if it is stopping, was removed, has unusable
/// data, makes no progress, or is partitioned from the majority.</para>
/// </remarks>
internal static class Readiness
{
    private static int CountSlotsWithKnownOwner(ClusterStatus status) =>
        status.Shards.Sum(static shard => shard.Ranges.Sum(static range => range.Last - range.First + 1));

    // Whether this process reaches no majority of the nodes, counting itself, and also knows no leader of any shard that it needs.
    private static bool IsPartitioned(ClusterStatus status, ReplicaStatus[] activeReplicas)
    {
        var others = status.Nodes.Where(node => node.Node != status.Node).ToArray();
        var leaders = activeReplicas.Length > 0
            ? activeReplicas.Select(static replica => replica.Leader)
            : status.Shards.Select(static shard => shard.Leader);
        var reachableNodes = others.Count(static node => node.Alive) + 1;
        var allNodes = others.Length + 1;
        var isMinority = 2 * reachableNodes <= allNodes;
        return others.Length > 0 && isMinority && leaders.All(static leader => leader.IsNone);
    }

    /// <summary>Returns why a shard's majority can't rely on this node yet; null if it can, or if the node does not vote there.</summary>
    private static string? WhyNotCaughtUp(ClusterStatus status, ShardStatus shard)
    {
        if (status.Local.FirstOrDefault(local => local.Shard == shard.Shard) is not { } replica)
        {
            return status.MissingReplicas.Contains(shard.Shard)
                ? "this node is a voter of the shard, but has no replica of it. If the node has lost its disk, remove it and add it again: "
                    + ShellLine.Of("flotilla remove-node", status.Node.Value)
                : null;
        }

        // A replica that is behind may not know its own role yet, so the shard's newest known members count too.
        var votes = shard.Voters.Contains(status.Node) || (replica.Standing == Standing.Voter && !shard.Learners.Contains(status.Node));
        var isActiveVoter = votes && replica.Admitted && replica.Standing != Standing.Removed;
        if (!isActiveVoter || !replica.IsCatchingUp)
        {
            return null;
        }

        return replica.LastApplied < replica.CatchUpTarget
            ? $"the replica has applied entry {replica.LastApplied} of {replica.CatchUpTarget}. Do not stop another node yet"
            : "the replica waits for the first committed entry of a leader";
    }

    private static string WhyNotAdmitted(ReplicaStatus replica, ClusterStatus status)
    {
        if (replica.IsRolledBack)
        {
            return "unusable data: the data directory was restored to an older state, or belongs to another cluster. "
                + "This replica does not vote or acknowledge writes; flotilla status says what to do";
        }

        if (replica.MembershipIsTaken)
        {
            return "seat taken: the shard knows this node with a different data directory, so this replica is not used. "
                + $"Restore the old directory, or remove the node: {ShellLine.Of("flotilla remove-node", status.Node.Value)}. "
                + "If the shard does not add it again by itself, use flotilla add-node. "
                + "If the shard was recovered without this node, start it with an empty data directory and --join";
        }

        var awaited = replica.Awaited is { Count: > 0 } nodes
            ? $"waiting for first contact with node {string.Join(", ", nodes)}"
            : "this replica may not vote yet";
        return $"{awaited}: all initial replicas of a new shard must have been up together once";
    }

    /// <summary>
    /// Runs the checks. <paramref name="wasReady"/> is true if all checks have passed before. The report has a line for each check,
    /// <c>[+]</c> or <c>[-]</c> as in Kubernetes, and <c>[!]</c> for each of the <paramref name="problems"/>.
    /// </summary>
    public static bool Check(
        ClusterStatus status, IEnumerable<StatusProblem> problems, bool stopping, bool wasReady, out string report)
    {
        var text = new StringBuilder("[+]ping ok\n");
        var ready = true;
        AddCheck(!stopping, "shutdown", "the process is stopping");
        if (status.StalledBecause is { } stall)
        {
            AddCheck(false, "progress", stall);
        }

        var activeReplicas = status.Local.Where(static replica => replica.Standing != Standing.Removed).ToArray();

        // A node with a zone does not count as removed when it loses all its replicas: automatic placement may give it others later.
        var hasZone = status.Nodes.Any(node => node.Node == status.Node && node.Zone is not null);
        var hasOnlyRemovedReplicas = activeReplicas.Length == 0 && status.Local.Count > 0;
        var wasRemoved = (activeReplicas.Length == 0 && status.IsDrained) || (hasOnlyRemovedReplicas && !hasZone);
        if (wasRemoved)
        {
            var rpc = status.Nodes.FirstOrDefault(node => node.Node == status.Node)?.Rpc ?? "HOST:RPC";
            AddCheck(
                false, "membership",
                "this node was removed from every shard and only forwards requests. Stop it, or add it again: "
                + ShellLine.Of("flotilla add-node", status.Node.Value, rpc));
        }
        else if (activeReplicas.Length == 0)
        {
            // It only forwards requests: a router, or a node that has joined and has no replicas yet.
            AddCheck(
                CountSlotsWithKnownOwner(status) >= Slot.Count, "topology",
                status.Shards.Count == 0
                    ? "no shard is known yet: no node has answered"
                    : "the owner of some slots is not known yet: the nodes that own them have not answered",
                onlyWarns: wasReady);
            foreach (var shard in status.Shards)
            {
                AddCheck(!shard.Leader.IsNone, $"shard-{shard.Shard}-leader", "no leader known", onlyWarns: wasReady);
            }
        }
        else
        {
            foreach (var replica in activeReplicas)
            {
                var isUsable = !replica.IsRolledBack && !replica.MembershipIsTaken;
                AddCheck(
                    replica.Admitted, $"shard-{replica.Shard}-admitted", WhyNotAdmitted(replica, status), onlyWarns: wasReady && isUsable);
                if (replica.AwaitedWitnesses is { Count: > 0 } witnesses)
                {
                    AddCheck(
                        false, $"shard-{replica.Shard}-checked",
                        $"waiting for node {string.Join(", ", witnesses)} to confirm that this data directory is up to date. "
                        + "A starting node answers once it has loaded its data; stop it if it hangs",
                        onlyWarns: wasReady);
                }

                AddCheck(!replica.Leader.IsNone, $"shard-{replica.Shard}-leader", "no leader known", onlyWarns: wasReady);
            }
        }

        foreach (var shard in status.Shards)
        {
            if (shard.Level < FormatLevel.Oldest && shard.Ranges.Count > 0)
            {
                // As without a leader, a shard that is only on other nodes does not keep this one from serving its own.
                var isElsewhere = !status.IsRouter && !activeReplicas.Any(replica => replica.Shard == shard.Shard);
                AddCheck(false, $"shard-{shard.Shard}-converted", Conversion.Explain(shard.Mode), onlyWarns: wasReady || isElsewhere);
            }

            if (!wasReady && WhyNotCaughtUp(status, shard) is { } lag)
            {
                AddCheck(false, $"shard-{shard.Shard}-caught-up", lag);
            }
        }

        if (wasReady && IsPartitioned(status, activeReplicas))
        {
            AddCheck(false, "cluster", "no majority of the nodes answers, and no shard has a leader");
        }

        foreach (var problem in problems)
        {
            text.Append("[!]").Append(problem).Append('\n');
        }

        text.Append(ready ? "readyz check passed\n" : "readyz check failed\n");
        report = text.ToString();
        return ready;

        void AddCheck(bool passed, string name, string reason, bool onlyWarns = false)
        {
            ready &= passed || onlyWarns;
            if (passed)
            {
                text.Append("[+]").Append(name).Append(" ok\n");
            }
            else
            {
                text.Append(onlyWarns ? "[!]" : "[-]").Append(name).Append(" failed: ").Append(reason).Append('\n');
            }
        }
    }
}
