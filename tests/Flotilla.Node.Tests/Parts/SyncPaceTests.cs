using Flotilla.Node.Replicas.Disk;

namespace Flotilla.Node.Tests.Parts;

public sealed class SyncPaceTests
{
    [Fact]
    public void A_loop_waits_only_for_a_disk_that_has_mostly_been_quick()
    {
        var pace = new SyncPace();
        Assert.False(pace.IsQuick);
        Assert.True(After(pace, 100, 0.3));
        Assert.True(After(pace, 5, 3));
        Assert.False(After(pace, 15, 3));
        Assert.True(After(pace, 100, 0.3));
    }

    [Fact]
    public void One_very_slow_sync_is_enough_to_leave_the_disk_to_the_thread_of_the_log()
    {
        var pace = new SyncPace();
        Assert.True(After(pace, 100, 0.3));
        Assert.False(After(pace, 1, 11));
        Assert.False(After(pace, 16, 0.3));
        Assert.True(After(pace, 1, 0.3));
    }

    private static bool After(SyncPace pace, int syncs, double ms)
    {
        for (var i = 0; i < syncs; i++)
        {
            pace.Note(TimeSpan.FromMilliseconds(ms));
        }

        return pace.IsQuick;
    }
}
