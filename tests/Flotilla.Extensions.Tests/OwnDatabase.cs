using System.Collections.Concurrent;
using Flotilla.Client;

#pragma warning disable MA0061 // It is called through the interface, which has the defaults.

namespace Flotilla.Extensions.Tests;

/// <summary>A user's wrapper, with the members of release 1.7.0 and no others. It must compile for ever.</summary>
internal sealed class OwnDatabase(IFlotillaDatabase real) : IFlotillaDatabase
{
    private readonly ConcurrentQueue<AtomicBatch> _committed = [];

    /// <summary>Takes "get KEY", "put KEY" or "delete KEY", and returns the code with which that fails, or null.</summary>
    public Func<string, string?> Refusal { get; set; } = static _ => null;

    /// <summary>The outcome of the calls that <see cref="Refusal"/> refuses.</summary>
    public CallOutcome Outcome { get; set; } = CallOutcome.Unavailable;

    /// <summary>What those calls report as full.</summary>
    public ExhaustedResource Exhausted { get; set; }

    /// <summary>Batches take effect, and then lose their answers.</summary>
    public bool LosesCommits { get; init; }

    /// <summary>Notifies after each batch.</summary>
    public Notifier Commits { get; } = new();

    /// <summary>How often batches have put a key with this end.</summary>
    public int Puts(string end) => _committed.SelectMany(static batch => batch.Steps)
        .Count(step => step is AtomicStep.Put put && put.Key.ToString().EndsWith(end, StringComparison.Ordinal));

    public async ValueTask<FlotillaRecord?> GetAsync(FlotillaBytes key, CancellationToken cancel) =>
        await Requested("get", key).GetAsync(key, cancel);

    public async ValueTask<RecordVersion> PutAsync(
        FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive, CancellationToken cancel) =>
        await Requested("put", key).PutAsync(key, value, timeToLive, cancel);

    public async ValueTask<RecordVersion?> TryPutAsync(
        FlotillaBytes key, FlotillaBytes value, RecordVersion ifVersion, TimeSpan? timeToLive, CancellationToken cancel) =>
        await Requested("put", key).TryPutAsync(key, value, ifVersion, timeToLive, cancel);

    public async ValueTask<bool> DeleteAsync(FlotillaBytes key, CancellationToken cancel) =>
        await Requested("delete", key).DeleteAsync(key, cancel);

    public ValueTask<bool> TryDeleteAsync(FlotillaBytes key, RecordVersion ifVersion, CancellationToken cancel) =>
        real.TryDeleteAsync(key, ifVersion, cancel);

    public ValueTask<long> IncrementAsync(FlotillaBytes key, long delta, CancellationToken cancel) =>
        real.IncrementAsync(key, delta, cancel);

    public async ValueTask<CommitResult> CommitAsync(AtomicBatch batch, CancellationToken cancel)
    {
        var result = await real.CommitAsync(batch, cancel);
        _committed.Enqueue(batch);
        Commits.Notify();
        return LosesCommits ? throw new FlotillaException(CallOutcome.Unknown, "timeout", "the answer was lost") : result;
    }

    public IAsyncEnumerable<FlotillaRecord> ScanAsync(FlotillaBytes prefix, CancellationToken cancel) => real.ScanAsync(prefix, cancel);

    public IAsyncEnumerable<FlotillaChange> WatchAsync(FlotillaBytes prefix, FlotillaWatchOptions? options, CancellationToken cancel) =>
        real.WatchAsync(prefix, options, cancel);

    private IFlotillaDatabase Requested(string what, FlotillaBytes key) =>
        Refusal($"{what} {key}") is { } code ? throw new FlotillaException(Outcome, code, code) { Exhausted = Exhausted } : real;
}
