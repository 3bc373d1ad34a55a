namespace Flotilla.Contracts.Http;

/// <summary>The fault tolerance of the cluster and the state of healing and rebalancing, as known to the responding process.</summary>
/// <param name="Paused">True if an operator has paused healing and rebalancing.</param>
/// <param name="SurvivesNodes">The number of additional node failures, of any nodes, after which every shard still has a majority.</param>
/// <param name="SurvivesZone">True if every shard still has a majority after any one zone fails.</param>
/// <param name="Next">Descriptions of the replica copies that are in progress or planned.</param>
/// <param name="Obstacles">Descriptions of the problems that the cluster cannot repair by itself, and of what it needs.</param>
public sealed record PlacementDocument(
    bool Paused, int SurvivesNodes, bool SurvivesZone, IReadOnlyList<string> Next, IReadOnlyList<string> Obstacles)
{
    /// <summary>Gets a description of the failures that all shards would survive, such as "the loss of any zone".</summary>
    public string Survives => (SurvivesZone, SurvivesNodes) switch
    {
        (_, <= 0) => "no further loss",
        (true, 1) => "the loss of any zone",
        (true, _) => $"the loss of any zone, or of any {SurvivesNodes} nodes",
        (false, 1) => "the loss of any node, but not of a zone",
        _ => $"the loss of any {SurvivesNodes} nodes, but not of a zone",
    };
}
