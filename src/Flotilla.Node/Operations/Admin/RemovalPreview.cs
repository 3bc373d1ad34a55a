using Flotilla.Node.Cluster;
using Flotilla.Node.Operations.Placement;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Tells an operator what the removal of a node does to the shards, as far as this process knows them. Any thread.</summary>
internal sealed class RemovalPreview(ClusterState cluster, FleetSurvey survey, bool isRouter)
{
    private const int MaxNamedShards = 10;

    /// <summary>The answer to a removal of a node that the cluster does not know; null if it knows the node.</summary>
    public ChangeAnswer? RefusalIfUnknown(NodeId node) =>
        cluster.Nodes.ContainsKey(node) || cluster.Table.Shards.Any(route => IsOrWasMember(route, node))
            ? null
            : new ChangeAnswer(ChangeCode.Unknown, [], $"No node {node} is known, and no shard has it as a member.");

    /// <summary>The dry run: what would happen in each shard of the node, and the warnings.</summary>
    public ChangeAnswer Plan(NodeId node, ShardChoice choice, bool atOnce)
    {
        if (cluster.Table.Shards.Count == 0)
        {
            return new ChangeAnswer(ChangeCode.NotReady, [], "This process has not learned yet which shards there are.");
        }

        if (choice.Only is { } only && cluster.Table.Of(only) is null)
        {
            return new ChangeAnswer(ChangeCode.Unknown, [], $"There is no shard {only}.");
        }

        if (RefusalIfUnknown(node) is { } unknown)
        {
            return unknown;
        }

        var forecasts = Forecasts(node, choice, atOnce, shard => shard.Has(node));
        var refused = forecasts.Where(static forecast => forecast.Effect == RemovalEffect.Refused).ToList();
        string[] refusal = refused.Count == 0 ? [] : [$"The removal would be refused in {ShardList(refused)}."];
        string[] caveat = isRouter && forecasts.Any(static forecast => forecast.Effect == RemovalEffect.Replaced)
            ? ["A router can't check whether the other nodes have enough free space. To check that, send the dry run to a node."]
            : [];
        var shards = forecasts.Select(forecast => new ShardProgress(forecast.Shard, ChangeCode.Done, Describe(forecast, node, atOnce)));
        return new ChangeAnswer(ChangeCode.Done, [.. shards], null) { Warnings = [.. refusal, .. Warnings(node, forecasts), .. caveat] };
    }

    /// <summary>The warnings for a removal that is about to begin, is under way, or has ended.</summary>
    public IReadOnlyList<string> WarningsFor(NodeId node, ShardChoice choice, bool atOnce) => Warnings(
        node, Forecasts(node, choice, atOnce, shard => shard.Has(node) || shard.Removed.Any(member => member.Id == node)));

    private static bool IsOrWasMember(ShardRoute route, NodeId node) =>
        route.Members.Contains(node) || route.Members.Removed.Any(member => member.Id == node);

    private static string DescribeCopies(RemovalForecast forecast)
    {
        var working = forecast.Copies < forecast.Voters ? "working " : "";
        var noun = forecast.Copies == 1 ? "copy" : "copies";
        return $"{forecast.Copies} {working}{noun}";
    }

    private static string ShardList(List<RemovalForecast> shards)
    {
        var names = string.Join(", ", shards.Take(MaxNamedShards).Select(static forecast => forecast.Shard));
        var more = shards.Count > MaxNamedShards ? $" and {shards.Count - MaxNamedShards} more" : "";
        return $"{(shards.Count == 1 ? "shard" : "shards")} {names}{more}";
    }

    private IReadOnlyList<RemovalForecast> Forecasts(NodeId node, ShardChoice choice, bool atOnce, Func<ShardMembership, bool> isAffected)
    {
        var shards = SurveyedShard.All(cluster, survey).Select(static surveyed => surveyed.Shard)
            .Where(shard => (choice.Only is null || shard.Shard == choice.Only) && isAffected(shard));
        return RemovalForecast.Of(node, shards, survey.Take(), isForced: atOnce);
    }

    private List<string> Warnings(NodeId node, IReadOnlyList<RemovalForecast> forecasts)
    {
        var warnings = forecasts
            .Where(static forecast => forecast.Effect == RemovalEffect.FewerCopies)
            .GroupBy(DescribeCopies, StringComparer.Ordinal)
            .Select(shards => $"Without {node}, {ShardList([.. shards])} will keep {shards.Key}, fewer than the {survey.Replicas} of "
                + "--replicas. To keep all copies, add a node with enough free space.")
            .ToList();
        var exposed = forecasts.Where(static forecast => forecast.LosesZoneTolerance && forecast.Effect != RemovalEffect.Refused).ToList();
        if (exposed.Count > 0)
        {
            warnings.Add($"Without {node}, {ShardList(exposed)} will no longer survive the loss of a zone.");
        }

        return warnings;
    }

    private string Describe(RemovalForecast forecast, NodeId node, bool atOnce) => forecast.Effect switch
    {
        RemovalEffect.Refused when forecast.Voters == 0 => $"refused, since {node} has the only copy",
        RemovalEffect.Refused => "refused, since too few of its voters answer and have free space",
        RemovalEffect.FewerCopies => $"{node} leaves, and the shard keeps only {DescribeCopies(forecast)}",
        RemovalEffect.NotNeeded => $"{node} leaves, and the shard keeps {DescribeCopies(forecast)}",
        _ when atOnce => $"{node} leaves at once, and another node then gets a copy",
        _ when !cluster.IsAlive(node) => $"another node gets a copy; {node} does not answer, and leaves at once if it is dead",
        _ => $"another node gets a copy, and then {node} leaves",
    };
}
