using System.Runtime.CompilerServices;
using System.Text.Json.Serialization;

namespace Flotilla.Client;

/// <summary>
/// A list of writes and conditions that <see cref="IFlotillaDatabase.CommitAsync"/> applies atomically: either all steps take effect, or
/// none does. The keys can be in any shards. Each step sees the effects of the steps before it. Not thread-safe.
/// </summary>
public sealed class AtomicBatch
{
    private readonly List<AtomicStep> _steps = [];

    /// <summary>Creates an empty batch.</summary>
    public AtomicBatch()
    {
    }

    /// <summary>Creates a batch that initially contains the specified steps.</summary>
    [JsonConstructor]
    public AtomicBatch(IReadOnlyList<AtomicStep> steps) => _steps.AddRange(steps);

    /// <summary>
    /// Gets the steps that have been added. A batch can have at most 1,000 steps, with 1 MiB of keys and values in total.
    /// </summary>
    public IReadOnlyList<AtomicStep> Steps => _steps;

    /// <summary>
    /// Adds a condition: the batch commits only if the record has the specified version. Pass <see cref="RecordVersion.None"/> to require
    /// that the key does not exist.
    /// </summary>
    public AtomicBatch Check(FlotillaBytes key, RecordVersion version) => Add(new AtomicStep.Check(key, version));

    /// <summary>Adds a condition: the batch commits only if the key does not exist.</summary>
    public AtomicBatch CheckAbsent(FlotillaBytes key) => Check(key, RecordVersion.None);

    /// <summary>Adds a step that writes a value. If <c>timeToLive</c> is null, the record does not expire.</summary>
    public AtomicBatch Put(FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive = null) =>
        Add(new AtomicStep.Put(key, value, timeToLive));

    /// <summary>
    /// Adds a step that writes a value. If <c>keepExpiry</c> is true and the record already has an expiry time, that time is kept.
    /// Otherwise <c>timeToLive</c> applies, and null means that the record does not expire.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public AtomicBatch Put(FlotillaBytes key, FlotillaBytes value, bool keepExpiry, TimeSpan? timeToLive = null) =>
        Add(new AtomicStep.Put(key, value, timeToLive) { KeepExpiry = keepExpiry });

    /// <summary>Adds a step that deletes a record. The step does nothing if the key does not exist.</summary>
    public AtomicBatch Delete(FlotillaBytes key) => Add(new AtomicStep.Delete(key));

    /// <summary>
    /// Adds a step that increments a counter, which is a 64-bit integer stored as decimal text. A missing key counts as 0.
    /// </summary>
    public AtomicBatch Increment(FlotillaBytes key, long delta = 1) => Add(new AtomicStep.Increment(key, delta));

    /// <summary>
    /// Adds a step that increments a counter. A missing key counts as 0. <c>timeToLive</c> applies only if the counter has no expiry time
    /// yet.
    /// </summary>
    public AtomicBatch Increment(FlotillaBytes key, long delta, TimeSpan? timeToLive) =>
        Add(new AtomicStep.Increment(key, delta) { TimeToLive = timeToLive });

    /// <summary>
    /// Adds a step that enqueues a job. Against the batch's limit, a job counts as one step, or as three steps if it has an ID.
    /// </summary>
    /// <param name="queue">The queue.</param>
    /// <param name="payload">The job's data; at most 256 KiB as JSON.</param>
    /// <param name="delay">How long the job waits before it can run, by the cluster's clock. A negative delay counts as none.</param>
    /// <param name="id">An ID of at most 200 characters that prevents duplicates; null for none. If the queue has accepted a job with this
    /// ID before, the job is skipped and the other writes still commit. An ID is kept until 24 hours after its job was due.</param>
    public AtomicBatch Enqueue<T>(JobQueue<T> queue, T payload, TimeSpan delay = default, string? id = null)
    {
        ArgumentNullException.ThrowIfNull(queue);
        return Add(queue.StepFor(payload, delay, id));
    }

    private AtomicBatch Add(AtomicStep step)
    {
        _steps.Add(step);
        return this;
    }
}

/// <summary>A step of an <see cref="AtomicBatch"/>.</summary>
[JsonDerivedType(typeof(Check), "check"), JsonDerivedType(typeof(Put), "put")]
[JsonDerivedType(typeof(Delete), "delete"), JsonDerivedType(typeof(Increment), "increment")]
[JsonDerivedType(typeof(Enqueue), "enqueue")]
public abstract record AtomicStep
{
    private AtomicStep()
    {
    }

    internal abstract BatchCommand Command { get; }

    /// <summary>
    /// A condition that the record has the specified version. <c>RecordVersion.None</c> requires that the key does not exist.
    /// </summary>
    public sealed record Check(FlotillaBytes Key, RecordVersion Version) : AtomicStep
    {
        internal override BatchCommand Command => BatchCommand.Check(Key.Memory, Version == RecordVersion.None ? null : Version.ToString());
    }

    /// <summary>A step that writes a value. If <c>TimeToLive</c> is null, the record does not expire.</summary>
    public sealed record Put(FlotillaBytes Key, FlotillaBytes Value, TimeSpan? TimeToLive) : AtomicStep
    {
        /// <inheritdoc cref="PutOptions.KeepExpiry"/>
        public bool KeepExpiry { get; init; }

        internal override BatchCommand Command =>
            BatchCommand.Put(Key.Memory, Value.ToStore(), new PutOptions { TimeToLive = TimeToLive, KeepExpiry = KeepExpiry });
    }

    /// <summary>A step that deletes a record. The step does nothing if the key does not exist.</summary>
    public sealed record Delete(FlotillaBytes Key) : AtomicStep
    {
        internal override BatchCommand Command => BatchCommand.Delete(Key.Memory);
    }

    /// <summary>A step that increments a counter, which is a 64-bit integer stored as decimal text. A missing key counts as 0.</summary>
    public sealed record Increment(FlotillaBytes Key, long Delta) : AtomicStep
    {
        /// <summary>Gets the time to live that the counter receives if it has no expiry time yet. Null sets no expiry time.</summary>
        public TimeSpan? TimeToLive { get; init; }

        internal override BatchCommand Command => BatchCommand.Increment(Key.Memory, Delta, TimeToLive);
    }

    /// <summary>A step that enqueues a job. <c>Queue</c> is the queue's name, and <c>Payload</c> is the job's data as JSON.</summary>
    public sealed record Enqueue(string Queue, FlotillaBytes Payload) : AtomicStep
    {
        /// <summary>Gets the key prefix of the application that owns the queue.</summary>
        public string Prefix { get; init; } = "";

        /// <summary>Gets how long the job waits before it can run.</summary>
        public TimeSpan Delay { get; init; }

        /// <summary>Gets the ID that prevents duplicates of the job; null for none.</summary>
        public string? Id { get; init; }

        /// <summary>Gets the W3C <c>traceparent</c> of the span that the job's handler continues; null for none.</summary>
        public string? TraceParent { get; init; }

        /// <summary>Gets the W3C <c>tracestate</c> of that span; null for none.</summary>
        public string? TraceState { get; init; }

        /// <inheritdoc cref="Contracts.Queues.JobRecord.Origin"/>
        internal string? Origin { get; init; }

        internal override BatchCommand Command => throw new InvalidOperationException("JobCommit replaces a job with plain steps.");
    }
}

/// <summary>The result of committing an <see cref="AtomicBatch"/>.</summary>
/// <param name="Committed">True if the batch took effect; false if a check failed, in which case nothing was written.</param>
public sealed record CommitResult(bool Committed)
{
    /// <summary>
    /// Gets the new version of the first record that the batch wrote, or <see cref="RecordVersion.None"/> if it wrote no record. All
    /// written records with the same hash tag share this version.
    /// </summary>
    public RecordVersion Version { get; init; }

    /// <summary>
    /// Gets the version that each step wrote, in step order. Checks, deletes and jobs have <see cref="RecordVersion.None"/>.
    /// </summary>
    public IReadOnlyList<RecordVersion> Versions { get; init; } = [];

    /// <summary>Gets the new value of the counter after each increment step, in step order.</summary>
    public IReadOnlyList<long> Sums { get; init; } = [];

    /// <summary>Gets the IDs of the jobs that were skipped as duplicates, in step order.</summary>
    public IReadOnlyList<string> DuplicateJobIds { get; init; } = [];

    /// <summary>Gets the check that failed, or null if the batch was committed.</summary>
    public AtomicStep.Check? FailedCheck { get; init; }
}
