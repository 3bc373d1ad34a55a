namespace Flotilla.Node.Tests.Parts;

public sealed class WheelTests
{
    private static readonly TimeSpan AtOnce = TimeSpan.FromMilliseconds(1);

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [SimulatedTheory]
    [InlineData(0)]
    [InlineData(30)]
    [InlineData(Wheel.TickMs)]
    [InlineData(Wheel.TickMs + 100)]
    public async Task A_short_pause_is_exact_and_a_long_one_ends_at_a_tick(int ms)
    {
        await Claim.PassAsync(Machine.Current.Random.NextDouble());
        var began = NodeClock.Now;
        await Wheel.PauseAsync(TimeSpan.FromMilliseconds(ms), new AsyncSignal());
        var (early, late) = ms < Wheel.TickMs ? (0, 2) : (Wheel.EarlyMs, Wheel.TickMs);
        Assert.InRange(NodeClock.Now.MsSince(began), ms - early, ms + late);
        Assert.True(ms < Wheel.TickMs || Machine.Current.NowMs % Wheel.TickMs <= 1);
    }

    [SimulatedFact]
    public async Task A_signal_ends_a_pause_also_if_it_came_before()
    {
        var signal = new AsyncSignal();
        signal.Set();
        await Wheel.PauseAsync(TimeSpan.FromDays(100), signal).AsTask().Within(AtOnce);
        var pause = Wheel.PauseAsync(TimeSpan.FromDays(100), signal).AsTask();
        Assert.False(pause.IsCompleted);
        signal.Set();
        await pause.Within(AtOnce);
    }

    /// <summary>Only real threads can block.</summary>
    [Fact]
    public async Task A_task_that_blocks_does_not_keep_the_others_of_its_tick_from_running()
    {
        using var both = new Barrier(2);
        var met = await Task.WhenAll(Task.Run(MeetAsync, Cancel), Task.Run(MeetAsync, Cancel));
        Assert.Equal([true, true], met);

        async Task<bool> MeetAsync()
        {
            await Wheel.PauseAsync(TimeSpan.FromMilliseconds(Wheel.TickMs), new AsyncSignal());
            return both.SignalAndWait(TimeSpan.FromMinutes(1), Cancel);
        }
    }
}
