using Flotilla.Node.Replicas.Disk;

namespace Flotilla.Node.Tests.Parts;

public sealed class SyncLatencyTests
{
    [Fact]
    public void A_loop_waits_only_for_a_disk_that_has_mostly_been_quick()
    {
        var syncLatency = new SyncLatency();
        Assert.False(syncLatency.IsQuick);
        Assert.True(After(syncLatency, 100, 0.3));
        Assert.True(After(syncLatency, 5, 3));
        Assert.False(After(syncLatency, 15, 3));
        Assert.True(After(syncLatency, 100, 0.3));
    }

    [Fact]
    public void One_very_slow_sync_is_enough_to_leave_the_disk_to_the_thread_of_the_log()
    {
        var syncLatency = new SyncLatency();
        Assert.True(After(syncLatency, 100, 0.3));
        Assert.False(After(syncLatency, 1, 11));
        Assert.False(After(syncLatency, 16, 0.3));
        Assert.True(After(syncLatency, 1, 0.3));
    }

    private static bool After(SyncLatency syncLatency, int syncs, double ms)
    {
        for (var i = 0; i < syncs; i++)
        {
            syncLatency.Note(TimeSpan.FromMilliseconds(ms));
        }

        return syncLatency.IsQuick;
    }
}
