namespace Flotilla.Contracts.Http;

/// <summary>Where the replicas are going, as far as the answering process knows.</summary>
/// <param name="Paused">An operator has paused healing and balancing.</param>
/// <param name="SurvivesNodes">How many more nodes may fail, whichever they are, while each shard keeps a majority.</param>
/// <param name="SurvivesZone">Each shard keeps a majority if any one zone fails too.</param>
/// <param name="Next">Sentences about the copies that are being made, and those that follow.</param>
/// <param name="Obstacles">Sentences about what the cluster can't mend by itself, and what it needs.</param>
public sealed record PlacementDocument(
    bool Paused, int SurvivesNodes, bool SurvivesZone, IReadOnlyList<string> Next, IReadOnlyList<string> Obstacles)
{
    /// <summary>The loss that all shards would survive, in words.</summary>
    public string Survives => (SurvivesZone, SurvivesNodes) switch
    {
        (_, <= 0) => "no further loss",
        (true, 1) => "the loss of any zone",
        (true, _) => $"the loss of any zone, or of any {SurvivesNodes} nodes",
        (false, 1) => "the loss of any node, but not of a zone",
        _ => $"the loss of any {SurvivesNodes} nodes, but not of a zone",
    };
}
