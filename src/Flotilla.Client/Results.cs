using System.Runtime.Serialization;
using System.Text;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>How a call ended. All outcomes except <see cref="Unknown"/> are definite.</summary>
public enum CallOutcome
{
    /// <summary>Success.</summary>
    Ok,

    /// <summary>There is no such record.</summary>
    NotFound,

    /// <summary>The condition did not hold; nothing was written.</summary>
    VersionMismatch,

    /// <summary>
    /// The request was refused, and a retry would be too (for example a key or a value that is too long); nothing was written.
    /// </summary>
    Failed,

    /// <summary>No endpoint could execute the request before the timeout; nothing was written. A later call may succeed.</summary>
    Unavailable,

    /// <summary>The write may have taken effect, or may still take effect, but at most once. Reads never end like this.</summary>
    Unknown,
}

/// <summary>Describes a failure.</summary>
/// <param name="Code">The server's stable code (<c>no_quorum</c> …), or one of the client: <c>unreachable</c>, <c>timeout</c>,
/// <c>broken_connection</c>, <c>interrupted</c>, <c>bad_answer</c>, <c>tls_failed</c> (a certificate is refused, or one side has no
/// TLS), <c>wrong_port</c> (the endpoint serves another protocol).</param>
/// <param name="Message">An explanation for people.</param>
/// <param name="Status">The HTTP status, or 0 if there was no answer.</param>
public sealed record CallError(string Code, string Message, int Status)
{
    /// <summary>
    /// For a refused change of the cluster: its state in each shard, as far as the server returned it. Changes that are done or
    /// under way in some shards stay so.
    /// </summary>
    public IReadOnlyList<ShardChangeDocument> Shards { get; init; } = [];

    /// <summary>For an atomic batch: the index of the command that failed, from 0; null if the error is not about one command.</summary>
    public int? Command { get; init; }

    /// <summary>True if the endpoint is running, but the client has refused its TLS certificate.</summary>
    public bool IsCertificateRefused { get; init; }

    /// <summary>The server no longer knows whether the write was executed, so a retry is useless.</summary>
    internal bool IsForgotten { get; init; }
}

/// <summary>The result of a write.</summary>
/// <param name="Outcome">How the write ended.</param>
/// <param name="Version">The record's new version. For a mismatch the present version, if the server returned it. Else null.</param>
/// <param name="Error">Null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
public readonly record struct WriteResult(CallOutcome Outcome, string? Version, CallError? Error);

/// <summary>The result of a get.</summary>
/// <param name="Outcome">How the get ended; never <see cref="CallOutcome.Unknown"/>.</param>
/// <param name="Value">The value if the outcome is <see cref="CallOutcome.Ok"/>, else empty. The memory belongs to the caller.</param>
/// <param name="Version">The record's version, or null.</param>
/// <param name="Error">Null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
[DataContract]
public readonly record struct GetResult(
    [property: DataMember] CallOutcome Outcome,
    ReadOnlyMemory<byte> Value,
    [property: DataMember] string? Version,
    [property: DataMember] CallError? Error)
{
    /// <inheritdoc cref="RecordDocument.Type"/>
    [DataMember]
    public string? Type { get; init; }

    /// <summary>When the record expires, by the cluster's clock; null for never.</summary>
    [DataMember]
    public DateTimeOffset? ExpiresAt { get; init; }

    // Newtonsoft.Json would write only the length of the memory.
    [DataMember(Name = nameof(Value))]
    private byte[] ValueBytes
    {
        get => Value.ToArray();
        init => Value = value;
    }
}

/// <summary>The result of a call that returns a document.</summary>
/// <param name="Outcome">How the call ended; <see cref="CallOutcome.Unknown"/> only for a change of the cluster or its users.</param>
/// <param name="Document">The document if the outcome is <see cref="CallOutcome.Ok"/>, else null.</param>
/// <param name="Error">Null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
public readonly record struct DocumentResult<T>(CallOutcome Outcome, T? Document, CallError? Error)
    where T : class;

/// <summary>The result of an increment.</summary>
/// <param name="Outcome">How the increment ended.</param>
/// <param name="Value">The new number if the outcome is <see cref="CallOutcome.Ok"/>, else 0.</param>
/// <param name="Error">Null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
public readonly record struct IncrementResult(CallOutcome Outcome, long Value, CallError? Error);

/// <summary>The result of deleting by prefix.</summary>
/// <param name="Outcome">How it ended; <see cref="CallOutcome.Unknown"/> for any failure after a record was deleted.</param>
/// <param name="Deleted">The records that are known to be deleted.</param>
/// <param name="Error">Null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
public readonly record struct DeletePrefixResult(CallOutcome Outcome, long Deleted, CallError? Error);

/// <summary>Conditions and lifetime of a write.</summary>
public sealed record PutOptions
{
    /// <summary>Write only if the record has this version; null for no such condition.</summary>
    public string? IfVersion { get; init; }

    /// <summary>Write only if there is no record.</summary>
    public bool IfAbsent { get; init; }

    /// <summary>Delete the record after this time; null keeps it.</summary>
    public TimeSpan? TimeToLive { get; init; }

    /// <summary>A record that has an expiry keeps it, and <see cref="TimeToLive"/> counts only for others.</summary>
    public bool KeepExpiry { get; init; }
}

/// <summary>Converts keys and values of listings, which are text or base64, to bytes.</summary>
public static class RecordBytes
{
    /// <summary>The key's bytes.</summary>
    public static byte[] KeyOf(RecordDocument record)
    {
        ArgumentNullException.ThrowIfNull(record);
        return record.KeyBase64 is { } base64 ? Convert.FromBase64String(base64) : Encoding.UTF8.GetBytes(record.Key ?? "");
    }

    /// <summary>The value's bytes.</summary>
    public static byte[] ValueOf(RecordDocument record)
    {
        ArgumentNullException.ThrowIfNull(record);
        return record.ValueBase64 is { } base64 ? Convert.FromBase64String(base64) : Encoding.UTF8.GetBytes(record.Value ?? "");
    }
}
