namespace Flotilla.Node.Tests.Parts;

public sealed class HostedReplicaTests
{
    [Fact]
    public void A_replica_is_taken_once_and_touched_once_for_each_flush_until_it_is_gone()
    {
        var hosted = DeadlinesTests.Make(1);
        Assert.Equal((true, false), (hosted.TryTake(), hosted.TryTake()));
        Assert.Equal((true, false), (hosted.TryTouch(), hosted.TryTouch()));
        hosted.Flush(NodeClock.Read());
        Assert.True(hosted.TryTouch());
        hosted.End();
        Assert.Equal((true, false, false), (hosted.IsGone, hosted.TryTake(), hosted.TryTouch()));
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public void Another_checkpoint_follows_one_that_failed_or_during_which_one_was_wanted(bool failed, bool wanted)
    {
        var hosted = DeadlinesTests.Make(1);
        hosted.WantCheckpoint();
        Assert.True(hosted.TryBeginCheckpoint());
        if (wanted)
        {
            hosted.WantCheckpoint();
        }

        Assert.False(hosted.TryBeginCheckpoint());
        hosted.EndCheckpoint(failed);
        Assert.Equal(failed || wanted, hosted.TryBeginCheckpoint());
    }
}
