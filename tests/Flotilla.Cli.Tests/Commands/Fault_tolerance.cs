using Flotilla.Cli.Status;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Commands;

public sealed class Fault_tolerance
{
    [Theory]
    [InlineData(0, false, "At least one shard cannot survive another node failure.")]
    [InlineData(1, true, "All shards survive the loss of any zone.")]
    public void The_sentence_says_which_failures_the_shards_survive(int nodes, bool zone, string sentence) =>
        Assert.Equal(sentence, FaultTolerance.Describe(new PlacementDocument(Paused: false, nodes, zone, [], [])));
}
