using Flotilla.Topology;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>The check of slot owners detects the violations that it should detect.</summary>
public sealed class SlotOwnersTests
{
    [Theory]
    [InlineData(1, false, true)]
    [InlineData(1, true, false)]
    [InlineData(2, true, true)]
    [InlineData(3, false, false)]
    public void A_second_owner_needs_a_higher_epoch_or_a_lower_one_that_is_frozen(uint epoch, bool isFrozen, bool isFound)
    {
        var (owners, slots) = (new SlotOwners(), SlotSet.Of([new Slot(5)]));
        owners.Add(2, SlotEpochs.Of(slots, new SlotEpoch(2)), SlotSet.Empty);
        var failure = Record.Exception(() => owners.Add(1, SlotEpochs.Of(slots, new SlotEpoch(epoch)), isFrozen ? slots : SlotSet.Empty));
        Assert.Equal(isFound, failure is not null);
    }
}
