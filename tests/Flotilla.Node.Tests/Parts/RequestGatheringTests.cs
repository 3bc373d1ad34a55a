using Flotilla.Node.Replicas.Loops;

namespace Flotilla.Node.Tests.Parts;

public sealed class RequestGatheringTests
{
    [Theory]
    [InlineData(1)] // A single client never waits.
    [InlineData(10, 10)]
    [InlineData(10, 11, 11)]
    [InlineData(10, 20, 30, 40, 50, 60)] // These passes take 3 ms together.
    [InlineData(10, 64)]
    public void A_step_waits_only_while_requests_keep_arriving(params int[] requestsAfterEachPass)
    {
        var gathering = new RequestGathering();
        for (var round = 0; round < 2; round++)
        {
            var putsOff = Array.ConvertAll(requestsAfterEachPass, count => gathering.PutsOffStep(count, passMs: 0.5, isTimerDue: false));

            Assert.Equal(putsOff.Length - 1, Array.IndexOf(putsOff, false));
        }
    }

    [Theory]
    [InlineData(3, false)]
    [InlineData(0, true)]
    public void A_step_does_not_wait_after_a_long_pass_or_when_a_timer_is_due(double passMs, bool isTimerDue) =>
        Assert.False(new RequestGathering().PutsOffStep(requests: 10, passMs, isTimerDue));
}
