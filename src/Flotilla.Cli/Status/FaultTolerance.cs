using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Status;

/// <summary>Tells an operator which further failures the cluster would survive.</summary>
internal static class FaultTolerance
{
    /// <summary>One sentence, for <c>status</c> and <c>doctor</c>.</summary>
    public static string Describe(PlacementDocument placement) => placement.SurvivesNodes > 0
        ? $"All shards survive {placement.Survives}."
        : "At least one shard cannot survive another node failure.";
}
