using System.Runtime.CompilerServices;
using System.Text.Json.Serialization;

namespace Flotilla.Client;

/// <summary>
/// Writes and conditions that take effect together or not at all (<see cref="IFlotillaDatabase.CommitAsync"/>). They may name any keys.
/// Each step sees those before it. Not thread-safe.
/// </summary>
public sealed class AtomicBatch
{
    private readonly List<AtomicStep> _steps = [];

    /// <summary>Creates an empty batch.</summary>
    public AtomicBatch()
    {
    }

    /// <summary>Creates a batch that begins with these steps.</summary>
    [JsonConstructor]
    public AtomicBatch(IReadOnlyList<AtomicStep> steps) => _steps.AddRange(steps);

    /// <summary>The steps so far: at most 1,000, with 1 MiB of keys and values.</summary>
    public IReadOnlyList<AtomicStep> Steps => _steps;

    /// <summary>Requires that the record has this version. <see cref="RecordVersion.None"/> requires that there is no record.</summary>
    public AtomicBatch Check(FlotillaBytes key, RecordVersion version) => Add(new AtomicStep.Check(key, version));

    /// <summary>Requires that there is no record.</summary>
    public AtomicBatch CheckAbsent(FlotillaBytes key) => Check(key, RecordVersion.None);

    /// <summary>Writes a value. Without a time to live it stays.</summary>
    public AtomicBatch Put(FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive = null) =>
        Add(new AtomicStep.Put(key, value, timeToLive));

    /// <summary>Writes a value. See <see cref="PutOptions.KeepExpiry"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public AtomicBatch Put(FlotillaBytes key, FlotillaBytes value, bool keepExpiry, TimeSpan? timeToLive = null) =>
        Add(new AtomicStep.Put(key, value, timeToLive) { KeepExpiry = keepExpiry });

    /// <summary>Deletes a record, if there is one.</summary>
    public AtomicBatch Delete(FlotillaBytes key) => Add(new AtomicStep.Delete(key));

    /// <summary>Adds to a decimal 64-bit integer. A missing record counts as 0.</summary>
    public AtomicBatch Increment(FlotillaBytes key, long delta = 1) => Add(new AtomicStep.Increment(key, delta));

    /// <summary>Adds to a counter, which gets the time to live unless it has an expiry.</summary>
    public AtomicBatch Increment(FlotillaBytes key, long delta, TimeSpan? timeToLive) =>
        Add(new AtomicStep.Increment(key, delta) { TimeToLive = timeToLive });

    private AtomicBatch Add(AtomicStep step)
    {
        _steps.Add(step);
        return this;
    }
}

/// <summary>A step of an <see cref="AtomicBatch"/>.</summary>
[JsonDerivedType(typeof(Check), "check"), JsonDerivedType(typeof(Put), "put")]
[JsonDerivedType(typeof(Delete), "delete"), JsonDerivedType(typeof(Increment), "increment")]
public abstract record AtomicStep
{
    private AtomicStep()
    {
    }

    internal abstract BatchCommand Command { get; }

    /// <summary>See <see cref="AtomicBatch.Check"/>.</summary>
    public sealed record Check(FlotillaBytes Key, RecordVersion Version) : AtomicStep
    {
        internal override BatchCommand Command => BatchCommand.Check(Key.Memory, Version == RecordVersion.None ? null : Version.ToString());
    }

    /// <summary>See <see cref="AtomicBatch.Put(FlotillaBytes, FlotillaBytes, TimeSpan?)"/>.</summary>
    public sealed record Put(FlotillaBytes Key, FlotillaBytes Value, TimeSpan? TimeToLive) : AtomicStep
    {
        /// <inheritdoc cref="PutOptions.KeepExpiry"/>
        public bool KeepExpiry { get; init; }

        internal override BatchCommand Command =>
            BatchCommand.Put(Key.Memory, Value.ToStore(), new PutOptions { TimeToLive = TimeToLive, KeepExpiry = KeepExpiry });
    }

    /// <summary>See <see cref="AtomicBatch.Delete"/>.</summary>
    public sealed record Delete(FlotillaBytes Key) : AtomicStep
    {
        internal override BatchCommand Command => BatchCommand.Delete(Key.Memory);
    }

    /// <summary>See <see cref="AtomicBatch.Increment(FlotillaBytes, long)"/>.</summary>
    public sealed record Increment(FlotillaBytes Key, long Delta) : AtomicStep
    {
        /// <summary>The life of a counter that has no expiry yet.</summary>
        public TimeSpan? TimeToLive { get; init; }

        internal override BatchCommand Command => BatchCommand.Increment(Key.Memory, Delta, TimeToLive);
    }
}

/// <summary>The result of an <see cref="AtomicBatch"/>.</summary>
/// <param name="Committed">False if a check did not hold. Nothing was written then.</param>
public sealed record CommitResult(bool Committed)
{
    /// <summary>
    /// The version of the first record that the batch wrote, and of all with the same hash tag; <see cref="RecordVersion.None"/> if it
    /// wrote none.
    /// </summary>
    public RecordVersion Version { get; init; }

    /// <summary>The version that each step wrote, in their order; <see cref="RecordVersion.None"/> for checks and deletes.</summary>
    public IReadOnlyList<RecordVersion> Versions { get; init; } = [];

    /// <summary>The result of each increment, in their order.</summary>
    public IReadOnlyList<long> Sums { get; init; } = [];

    /// <summary>The check that did not hold; null if the batch was committed.</summary>
    public AtomicStep.Check? FailedCheck { get; init; }
}
