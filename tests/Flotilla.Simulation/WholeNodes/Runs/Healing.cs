using System.Text.Json.Nodes;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Testing;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>What a cluster must do by itself once the faults are over.</summary>
internal static class Healing
{
    private const int Seconds = 30;

    /// <summary>The operator's last change ends, all slots arrive, all nodes are ready, and none reports a problem.</summary>
    public static async Task AwaitAsync(WholeRun run, Task changes)
    {
        var end = run.World.Now + TimeSpan.FromSeconds(Seconds);
        while ((changes.IsCompleted ? await TroubleAsync(run) : $"the operator's {run.LastChange}") is { } trouble)
        {
            WholeRun.Require(run.World.Now < end, $"Healing: {Seconds} s after the last fault, {trouble}");
            await Claim.PassAsync(0.25);
        }

        run.World.Say("the cluster has healed");
    }

    /// <summary>Without writes, the replicas of each shard come to the same place in the log, with as many records.</summary>
    public static Task CheckReplicasAsync(WholeRun run) => Claim.WithinAsync(
        5,
        () => run.Supervisor.Nodes.SelectMany(static node => node.Gateway.Status.Local)
            .Where(static replica => replica.Standing != Node.Standing.Removed && replica.Slots > 0)
            .GroupBy(static replica => replica.Shard, static replica => (replica.LastApplied, replica.Keys, replica.Bytes))
            .All(static shard => shard.Distinct().Count() == 1),
        "Healing: the replicas are equal");

    /// <summary>Without requests, all parts end and all decisions are forgotten, also those with the longest timeout.</summary>
    public static Task CheckTransactionsAsync(WholeRun run) => Claim.WithinAsync(
        10,
        () => run.Supervisor.Nodes.SelectMany(static node => node.Replicas).All(static replica => replica.Transactions.IsEmpty),
        "Healing: no part or decision is left");

    // Where clients meet small limits or full quotas all the time, nodes rightly warn of that. So they do of an undersized zone.
    private static bool IsOfCluster(JsonNode? problem) =>
        !$"{problem}".Contains("because of a limit, and the application may not have noticed", StringComparison.Ordinal)
        && !$"{problem}".Contains("too few nodes for a replica of every shard", StringComparison.Ordinal)
        && !$"{problem}".Contains("Delete records, or raise it", StringComparison.Ordinal);

    private static async Task<string?> TroubleAsync(WholeRun run)
    {
        foreach (var node in run.Supervisor.Nodes)
        {
            if (!node.Runs || node.Failed.IsCompleted)
            {
                return $"{node.Host} does not run";
            }

            var current = node.Gateway.Status;
            if (current.Shards.FirstOrDefault(static shard => shard.State is "joining" or "leaving" || shard.Moves is [_, ..])
                is { } moving)
            {
                return $"{node.Host} says that slots of shard {moving.Shard} move: {string.Join(", ", moving.Moves ?? [])}";
            }

            var shards = current.Shards.Select(static shard => shard.Shard.Value).ToList();
            if (!shards.SequenceEqual(run.Shards))
            {
                return $"{node.Host} knows the shards {string.Join(", ", shards)}, and not {string.Join(", ", run.Shards)}";
            }
        }

        foreach (var address in run.Supervisor.Nodes.Select(static node => node.Http).Append(run.Router).ToList())
        {
            var (ready, status) = (await HttpCall.GetAsync(address, "/readyz?verbose"), await HttpCall.GetAsync(address, "/status"));
            if (ready.Status != 200 || status.Status != 200 || status.Json["problems"]?.AsArray().Any(IsOfCluster) == true)
            {
                return $"{address} says: {(ready.Status != 200 ? ready : status.Json["problems"] ?? (object)status)}";
            }
        }

        if (run.Settings.Zones > 0 && Fleet.PlacementChecks.UnfinishedIn(run) is { } unfinished)
        {
            return unfinished;
        }

        foreach (var node in run.Supervisor.Nodes.ToList())
        {
            using var redis = await RedisConnection.OpenAsync(node.Options.Resp!.Value);
            if (await redis.CallAsync("GET", "missing") is not "_" and var reply)
            {
                return $"{node.Host} answers GET with {reply}";
            }

            // Until the connection to a node that the operator has removed and switched off ends, counting subscribers waits for that node.
            // Scripts count them too, and the short request timeouts of a run do not allow for that wait.
            _ = await redis.CallAsync("PUBSUB", "NUMSUB", "nobody");
        }

        return null;
    }
}
