using System.Globalization;
using System.Security.Cryptography;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Client;

/// <summary>A job that is being enqueued, as the plain steps that write its records.</summary>
internal sealed class NewJob
{
    // A worker rewrites the record to claim it, in a batch of at most 1 MiB that also has other jobs.
    private const int MaxPayloadBytes = 256 << 10;
    private const int MaxIdLength = 200;

    private static readonly TimeSpan MaxDelay = TimeSpan.FromDays(3650);

    /// <summary>How long after a job is due its ID still makes another job a duplicate.</summary>
    private static readonly TimeSpan IdRetention = TimeSpan.FromHours(24);

    private static int _lastNumber;

    /// <summary>Builds the steps for a job, given the present time of its queue's shard.</summary>
    public NewJob(AtomicStep.Enqueue step, QueueKeys queue, long nowMs)
    {
        var delay = step.Delay > TimeSpan.Zero ? step.Delay : TimeSpan.Zero;
        var state = delay > TimeSpan.Zero ? JobState.Delayed : JobState.Waiting;
        var key = new JobKey(state, nowMs + (long)Math.Ceiling(delay.TotalMilliseconds), NextSerial(), Attempts: 0);
        var record = new JobRecord(nowMs, step.Payload.Memory)
        {
            Id = step.Id,
            Origin = step.Origin,
            TraceParent = step.TraceParent,
            TraceState = step.TraceState,
        };
        var put = new AtomicStep.Put(queue.KeyOf(key), record.Encode(), TimeToLive: null);
        if (step.Id is null)
        {
            Steps = [put];
            return;
        }

        IdCheck = new AtomicStep.Check(queue.KeyOfId(step.Id), RecordVersion.None);
        Steps = [IdCheck, new AtomicStep.Put(IdCheck.Key, Value: "", delay + IdRetention), put];
    }

    /// <summary>The check that fails if the job is a duplicate; null if the job has no ID.</summary>
    public AtomicStep.Check? IdCheck { get; }

    /// <summary>The steps that enqueue the job.</summary>
    public IReadOnlyList<AtomicStep> Steps { get; }

    /// <summary>Throws <see cref="ArgumentException"/> if a job exceeds a limit.</summary>
    public static void ThrowIfInvalid(FlotillaBytes payload, TimeSpan delay, string? id)
    {
        if (payload.Memory.Length is 0 or > MaxPayloadBytes)
        {
            throw new ArgumentException(
                $"A job's payload has 1 to {MaxPayloadBytes} bytes of JSON, but this one has {payload.Memory.Length}. "
                    + "Store large data in a record of its own, and put that record's key into the job.",
                nameof(payload));
        }

        if (id is { Length: 0 or > MaxIdLength })
        {
            throw new ArgumentException($"A job's ID has 1 to {MaxIdLength} characters, but this one has {id.Length}.", nameof(id));
        }

        if (delay > MaxDelay)
        {
            throw new ArgumentException($"A job's delay is at most {MaxDelay.Days} days, but this one is {delay.Days}.", nameof(delay));
        }
    }

    // The number keeps the jobs that this process enqueues within one millisecond in order. The random digits make the serial unique.
    private static string NextSerial()
    {
        var number = Interlocked.Increment(ref _lastNumber).ToString("x8", CultureInfo.InvariantCulture);
        return number + RandomNumberGenerator.GetHexString(JobKey.SerialLength - number.Length, lowercase: true);
    }
}
