using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts.Queues;

namespace Flotilla.Client;

/// <summary>
/// Names a job queue and the type of its jobs' payloads. Pass it to <c>Enqueue</c> of a transaction or an atomic batch, or to
/// <see cref="FlotillaQueues.EnqueueAsync"/>. You do not need to create a queue in the cluster. Thread-safe.
/// </summary>
/// <remarks>
/// In an application that calls <c>AddFlotilla</c>, get the queue from dependency injection, so that it has the application's key prefix.
/// <c>WithQueue</c> and <c>WithWorker</c> register it.
/// </remarks>
/// <typeparam name="T">The type of the payloads, which are stored as JSON.</typeparam>
public sealed class JobQueue<T>
{
    private readonly QueueKeys _keys;

    /// <summary>Names a queue whose payloads are serialized by reflection.</summary>
    /// <param name="name">The queue's name: 1 to 100 ASCII letters, digits, hyphens, underscores and dots.</param>
    /// <param name="prefix">The key prefix of the application that runs the workers, as it passes it to <c>WithPrefix</c>.</param>
    /// <param name="options">The serializer options; null for the defaults of <see cref="FlotillaJson"/>.</param>
    /// <exception cref="ArgumentException">The name or the prefix is not valid.</exception>
    [RequiresUnreferencedCode(FlotillaJson.NeedsReflection), RequiresDynamicCode(FlotillaJson.NeedsReflection)]
    public JobQueue(string name, string prefix = "", JsonSerializerOptions? options = null)
        : this(name, FlotillaJson.TypeOf<T>(options), prefix)
    {
    }

    /// <summary>Names a queue whose payloads are serialized with the specified metadata, as trimmed applications require.</summary>
    /// <param name="name">The queue's name: 1 to 100 ASCII letters, digits, hyphens, underscores and dots.</param>
    /// <param name="payloadType">The JSON metadata of the payloads' type.</param>
    /// <param name="prefix">The key prefix of the application that runs the workers, as it passes it to <c>WithPrefix</c>.</param>
    /// <exception cref="ArgumentException">The name or the prefix is not valid.</exception>
    public JobQueue(string name, JsonTypeInfo<T> payloadType, string prefix = "")
    {
        ArgumentNullException.ThrowIfNull(payloadType);
        _keys = new QueueKeys(prefix, name);
        PayloadType = payloadType;
    }

    /// <summary>Gets the queue's name.</summary>
    public string Name => _keys.Name;

    /// <summary>Gets the application's key prefix. All keys of the queue begin with <c>PREFIXqueue/{NAME}/</c>.</summary>
    public string Prefix => _keys.Prefix;

    /// <summary>Gets the JSON metadata of the payloads' type.</summary>
    public JsonTypeInfo<T> PayloadType { get; }

    /// <summary>Creates the step that enqueues a job. The job continues the trace of the current span.</summary>
    internal AtomicStep.Enqueue StepFor(T payload, TimeSpan delay, string? id)
    {
        var span = Activity.Current is { IdFormat: ActivityIdFormat.W3C } current ? current : null;
        var step = new AtomicStep.Enqueue(Name, CheckedJson.Payload(payload, PayloadType))
        {
            Prefix = Prefix,
            Delay = delay,
            Id = id,
            TraceParent = span?.Id,
            TraceState = span?.TraceStateString,
        };
        NewJob.ThrowIfInvalid(step.Payload, delay, id);
        return step;
    }

    /// <summary>Deserializes the payload of a job.</summary>
    /// <exception cref="JsonException">The payload does not fit the type, for example because a member was renamed.</exception>
    internal T ReadPayload(ReadOnlyMemory<byte> json)
    {
        var payload = RestoringResolver.Read(json.Span, PayloadType)!;
        PayloadMembers.ThrowIfRenamed(json, PayloadType);
        return payload;
    }
}
