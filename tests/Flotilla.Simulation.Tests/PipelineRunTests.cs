using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole nodes whose Redis clients send pipelines over all shards.</summary>
public sealed class PipelineRunTests
{
    [Fact]
    [Trait("Hazard", "74")]
    public void The_commands_of_a_connection_take_effect_in_their_order_across_shards()
    {
        string[] events = ["ordered read checked", "own write read", "pipeline with an error"];
        SeedBlock.Of(WholeRun.FirstPipelineSeed, quick: 1, full: 10, soak: 200).Pass(Coverage.Of(events));
    }
}
