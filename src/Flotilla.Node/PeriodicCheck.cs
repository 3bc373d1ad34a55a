namespace Flotilla.Node;

/// <summary>A periodic task that is a single method.</summary>
/// <param name="what">What it does, as in <see cref="PeriodicTask"/>.</param>
/// <param name="measure">The method. Returns the milliseconds until it is called again.</param>
internal sealed class PeriodicCheck(string what, Func<double> measure) : PeriodicTask(what)
{
    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop) =>
        new(TimeSpan.FromMilliseconds(Math.Max(0, Math.Ceiling(measure()))));
}
