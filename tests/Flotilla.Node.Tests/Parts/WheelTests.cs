namespace Flotilla.Node.Tests.Parts;

public sealed class WheelTests
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(60);

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData(0)]
    [InlineData(30)]
    [InlineData(Wheel.TickMs)]
    [InlineData(Wheel.TickMs + 100)]
    public async Task A_pause_ends_and_not_much_too_early(int ms)
    {
        var began = NodeClock.Now;
        await Wheel.PauseAsync(TimeSpan.FromMilliseconds(ms), new AsyncSignal()).AsTask().WaitAsync(Patience, Cancel);
        Assert.True(NodeClock.Now.MsSince(began) >= (ms < Wheel.TickMs ? ms : ms - Wheel.EarlyMs));
    }

    [Fact]
    public async Task A_signal_ends_a_pause_also_if_it_came_before()
    {
        var signal = new AsyncSignal();
        signal.Set();
        await Wheel.PauseAsync(TimeSpan.FromDays(100), signal).AsTask().WaitAsync(Patience, Cancel);
        var pause = Wheel.PauseAsync(TimeSpan.FromDays(100), signal).AsTask();
        Assert.False(pause.IsCompleted);
        signal.Set();
        await pause.WaitAsync(Patience, Cancel);
    }

    [Fact]
    public async Task A_task_that_blocks_does_not_keep_the_others_of_its_tick_from_running()
    {
        using var both = new Barrier(2);
        var met = await Task.WhenAll(Task.Run(MeetAsync, Cancel), Task.Run(MeetAsync, Cancel));
        Assert.Equal([true, true], met);

        async Task<bool> MeetAsync()
        {
            await Wheel.PauseAsync(TimeSpan.FromMilliseconds(Wheel.TickMs), new AsyncSignal());
            return both.SignalAndWait(Patience, Cancel);
        }
    }
}
