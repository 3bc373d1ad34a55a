namespace Flotilla.Client.Tests;

public sealed class WaitingCallsTests
{
    [Fact]
    public void Three_full_batches_go_ahead_of_their_turn_and_their_answers_end_none()
    {
        var sent = new List<(int Turn, int Calls)>();
        using var calls = new WaitingCalls(new StoppedClock(), (_, turn, batch) => sent.Add((turn, batch.Length)));
        Assert.Null(calls.Add(default, 0, out var first, CancellationToken.None));
        for (var i = 0; i < 300; i++)
        {
            Assert.NotNull(calls.Add(default, 0, out _, CancellationToken.None));
        }

        calls.EndTurn(sent[0].Turn);
        Assert.Equal([64, 64, 64], sent.Select(static batch => batch.Calls));
        calls.EndTurn(first);
        Assert.Equal([64, 64, 64, 108], sent.Select(static batch => batch.Calls));
    }

    private sealed class StoppedClock : TimeProvider
    {
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            base.CreateTimer(static _ => { }, state, dueTime, period);
    }
}
