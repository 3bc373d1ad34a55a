using Flotilla.Raft;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Placement;

/// <summary>Builds nodes and shards from names. A node's zone is the first letter of its name. Names that begin with x have none.</summary>
internal static class Fleets
{
    /// <summary>The nodes, of which the named ones are changed.</summary>
    public static FleetNode[] With(this FleetNode[] nodes, string names, Func<FleetNode, FleetNode> change) =>
        [.. nodes.Select(node => Ids(names).Contains(node.Id) ? change(node) : node)];

    /// <summary>The nodes, of which the named ones do not answer.</summary>
    public static FleetNode[] Down(this FleetNode[] nodes, string names) =>
        nodes.With(names, static node => node with { Answers = false, TakesReplicas = false });

    /// <summary>The shard, of which the named voters are gone.</summary>
    public static ShardMembership Without(this ShardMembership shard, string names) =>
        shard with { Silent = Ids(names), Gone = Ids(names) };

    public static string? Next(ShardMembership shard, FleetNode[] nodes, params ShardMembership[] others) =>
        PlacementRule.Next(shard, FleetOf(nodes, [shard, .. others])) is { } step
            ? $"{step.Reason}: {step.To}{(step.From.IsNone ? "" : $" for {step.From}")}"
            : null;

    public static Fleet FleetOf(FleetNode[] nodes, ShardMembership[] shards) =>
        new(nodes, shards) { Replicas = Math.Max(3, shards[0].Voters.Count), AutoBalances = true };

    public static NodeId[] Ids(string names) =>
        [.. names.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(static name => new NodeId(name))];

    public static FleetNode[] Nodes(string names) =>
        [.. Ids(names).Select(static id => new FleetNode(id, new Incarnation(1), id.Value[0] == 'x' ? null : id.Value[..1]))];

    public static ShardMembership Shard(int number, string voters) => new(new ShardId(number), Ids(voters), [], []);
}
