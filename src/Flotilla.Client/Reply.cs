using Flotilla.Contracts;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>The result of an attempt without success.</summary>
/// <param name="Said">What the shard's answer means for a retry.</param>
/// <param name="Error">The error for the caller.</param>
internal sealed record Reply(Said Said, CallError Error)
{
    /// <summary>The outcome of the call if there is no retry.</summary>
    public CallOutcome Outcome { get; init; } = CallOutcome.Failed;

    /// <summary>The record's version, if the answer contains it.</summary>
    public string? Version { get; init; }

    /// <summary>The leader of the key's shard, if the answer names it; else null.</summary>
    public HostPort? Leader { get; init; }

    /// <summary>The connection was refused.</summary>
    public bool NobodyThere { get; init; }

    /// <summary>No retry at this endpoint helps: it serves another protocol, or there can be no TLS with it.</summary>
    public bool IsUnusable { get; init; }

    /// <summary>The shard's log time at which the idempotency key had ended, in milliseconds; 0 for other errors.</summary>
    public long LogTimeMs { get; init; }

    /// <summary>
    /// If the idempotency key was for an earlier period of the slot's shard and mode: the current period (<see cref="SlotStretches"/>).
    /// </summary>
    public string? Stretch { get; init; }

    /// <summary>How long to wait before the next attempt; null for the usual pause.</summary>
    public TimeSpan? RetryAfter { get; init; }

    /// <summary>Reads an answer without success.</summary>
    /// <param name="request">The request.</param>
    /// <param name="error">The error, with the HTTP status.</param>
    /// <param name="problem">The problem document; null if there is none or it can't be read.</param>
    public static Reply Of(KvRequest request, CallError error, Problem? problem) => error.Status switch
    {
        404 when problem is { Code: "not_found" } => new Reply(Said.Result, error) { Outcome = CallOutcome.NotFound },
        412 when problem is { Code: not null } =>
            new Reply(Said.Result, error) { Outcome = CallOutcome.VersionMismatch, Version = problem.Version },
        400 when error.Code is "bad_request" => new Reply(Said.Result, error), // An increment of text, for example.
        409 when error.Code is "not_leader" =>
            new Reply(Said.NotNow, error) { Leader = HostPort.TryParse(problem?.Leader?.Http, out var leader, out _) ? leader : null },

        // Without a log time, key_expired means that the idempotency key was for an earlier shard or mode. With one, its time has run out.
        409 when request.IdempotencyKey is not null && problem is { Code: "key_expired", LogTimeMs: null } =>
            new Reply(Said.KeySettled, error) { Stretch = problem.Stretch },
        409 when problem is { Code: "key_expired", LogTimeMs: { } logTimeMs } =>
            new Reply(Said.KeyExpired, error) { LogTimeMs = logTimeMs },
        429 when problem is { Permanent: true } => new Reply(Said.Refused, error),
        429 or 503 when problem is { Code: not null } => new Reply(Said.NotNow, error),

        // After 504 or 500 a write may still be executed. The same holds for an answer without a code: a proxy may have sent it
        // after it had forwarded the request.
        408 or 412 or 429 or >= 500 => new Reply(Said.Nothing, error with { IsForgotten = problem is { Forgotten: true } }),
        _ => new Reply(Said.Refused, error),
    };
}
