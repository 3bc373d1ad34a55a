namespace Flotilla.Node.Operations.Meters;

/// <summary>
/// Adds up the files of the data directory, as <c>du</c> does. It is a task of its own, so that the other measurements go on while the
/// disk hangs.
/// </summary>
internal sealed class DirectorySize(Func<long> measure) : PeriodicTask("the measurement of the data directory")
{
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(5);

    private long _bytes;

    /// <summary>The size at the last measurement. Any thread.</summary>
    public long Bytes => Volatile.Read(ref _bytes);

    /// <inheritdoc/>
    protected override bool IsVital => false;

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        Volatile.Write(ref _bytes, measure());
        return new(Pause);
    }
}
