using Flotilla.Backup.Rebuild;
using Flotilla.Cli.FromRedis.Following;

namespace Flotilla.Cli.Tests.FromRedis.Following;

/// <summary>The keys that wait to be copied again.</summary>
public sealed class Pending_changes
{
    private static readonly byte[] First = [1, 255];
    private static readonly byte[] Second = [2];
    private readonly ManualClock _clock = new();

    [Fact]
    public async Task A_key_waits_once_and_again_if_it_changes_while_a_worker_has_it()
    {
        var pending = new PendingChanges(_clock);
        pending.Add(First);
        pending.Add(First);
        var since = pending.FindOldestMs();
        Assert.Equal([First], await TakeAsync(pending, KeyQueue.Ordinary));

        _clock.Advance(TimeSpan.FromSeconds(1));
        pending.Add(First);
        pending.Complete(First);
        Assert.Equal(since + 1000, pending.FindOldestMs());
        pending.Complete(Assert.Single(await TakeAsync(pending, KeyQueue.Ordinary)));
        Assert.Null(pending.FindOldestMs());
    }

    [Fact]
    public async Task A_large_collection_that_keeps_changing_does_not_hold_up_other_keys()
    {
        var pending = new PendingChanges(_clock);
        pending.Add(First);
        pending.Return(Assert.Single(await TakeAsync(pending, KeyQueue.Ordinary)), KeyQueue.Large);
        Assert.Equal([First], await TakeAsync(pending, KeyQueue.Large));
        pending.Add(First);
        pending.Add(Second);
        Assert.Equal([Second], await TakeAsync(pending, KeyQueue.Ordinary));
    }

    [Fact]
    public void Too_many_keys_are_a_gap()
    {
        var pending = new PendingChanges(_clock, maxBytes: 200);
        pending.Add(First);
        Assert.True(pending.IsCrowded);
        Assert.True(Assert.Throws<CopyException>(() => pending.Add(Second)).IsRecoverable);
    }

    private static Task<List<byte[]>> TakeAsync(PendingChanges pending, KeyQueue queue) =>
        pending.TakeAsync(queue, 10, TestContext.Current.CancellationToken);
}
