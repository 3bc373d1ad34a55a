namespace Flotilla.Extensions.Tests.Stress;

/// <summary>
/// The clock of the applications under stress. It moves by a fixed step for each tick, so it slows down with the machine. The date is the
/// real one, which the node has too.
/// </summary>
internal sealed class StressClock : ManualClock
{
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(20);

    public override DateTimeOffset GetUtcNow() => DateTimeOffset.UtcNow;

    /// <summary>Ticks until the token is cancelled.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            await Task.Delay(Step / 2, CancellationToken.None);
            Advance(Step);
        }
    }
}
