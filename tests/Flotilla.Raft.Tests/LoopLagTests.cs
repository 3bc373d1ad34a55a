namespace Flotilla.Raft.Tests;

/// <summary>How overload is measured, and what it does to the election timeout.</summary>
public sealed class LoopLagTests
{
    private static readonly NodeId[] Three = [new("a"), new("b"), new("c")];

    [Fact]
    public void One_pause_is_no_overload_though_several_loops_notice_it()
    {
        var meter = new LoopLagMeter();
        Assert.False(meter.Note(2000, At(10_000)));
        Assert.False(meter.Note(1990, At(10_001)));
        Assert.Equal(0, meter.Ms);
    }

    [Fact]
    public void A_process_that_is_frozen_again_and_again_is_not_overloaded()
    {
        var meter = new LoopLagMeter();
        meter.Note(100, At(1000));
        for (var ms = 10_000; ms < 60_000; ms += 6000)
        {
            Assert.False(meter.Note(5000, At(ms)));
        }
    }

    [Fact]
    public void The_second_longest_delay_counts_for_fifteen_to_thirty_seconds()
    {
        var meter = new LoopLagMeter();
        meter.Note(900, At(10_000));
        Assert.True(meter.Note(200, At(10_300)));
        Assert.Equal(256, meter.Ms);
        Assert.False(meter.Note(0, At(24_900)));
        Assert.False(meter.Note(0, At(25_100)));
        Assert.True(meter.Note(0, At(40_200)));
        Assert.Equal(0, meter.Ms);
    }

    [Fact]
    public void Short_delays_are_normal()
    {
        var meter = new LoopLagMeter();
        for (var ms = 0; ms < 5000; ms += 100)
        {
            Assert.False(meter.Note(30, At(ms)));
        }
    }

    [Fact]
    public void The_election_timeout_is_at_least_eight_times_a_delay_that_repeats()
    {
        for (var delayMs = 1; delayMs <= 375; delayMs++)
        {
            var meter = new LoopLagMeter();
            meter.Note(delayMs, At(1000));
            meter.Note(delayMs, At(2000));
            Assert.InRange(TimeoutWith(new RaftOptions(), meter.Ms, meter.Ms, meter.Ms), 8 * delayMs, 3000);
        }
    }

    [Fact]
    public void A_majority_that_is_late_stretches_the_election_timeout_within_its_bounds_and_a_minority_does_not()
    {
        Assert.Equal(300, TimeoutWith(new RaftOptions(), 0, 0, 8192));
        Assert.Equal(2048, TimeoutWith(new RaftOptions(), 0, 256, 8192));
        Assert.Equal(3000, TimeoutWith(new RaftOptions(), 8192, 8192, 8192));
        Assert.Equal(300, TimeoutWith(new RaftOptions { LongestElectionTimeoutMs = 300 }, 8192, 8192, 8192));
    }

    private static int TimeoutWith(RaftOptions options, params int[] loopLag) =>
        new Raft(Three[0], new Incarnation(1), Three, options, RaftRecovery.Empty, 1, At(0))
        {
            LoopLag = new LoopLag(Three.Zip(loopLag).ToDictionary(static late => late.First, static late => late.Second)),
        }.ElectionTimeoutMs;

    private static Instant At(int ms) => new(ms * 1000L);
}
