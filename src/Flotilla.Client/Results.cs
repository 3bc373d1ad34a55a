using System.Runtime.Serialization;
using System.Text;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>The outcome of a call. Only <see cref="Unknown"/> leaves open whether a write took effect.</summary>
public enum CallOutcome
{
    /// <summary>The call succeeded.</summary>
    Ok,

    /// <summary>The key does not exist.</summary>
    NotFound,

    /// <summary>A condition on the version or existence of a record failed. Nothing was written.</summary>
    VersionMismatch,

    /// <summary>
    /// The request was rejected, for example because a key or value is too long. Nothing was written, and a retry would fail too.
    /// </summary>
    Failed,

    /// <summary>
    /// No endpoint could execute the request before the timeout, or a quota or disk is full (<see cref="CallError.Exhausted"/>). Nothing
    /// was written. A later call may succeed.
    /// </summary>
    Unavailable,

    /// <summary>The write may have taken effect, or may still take effect, but at most once. Reads never have this outcome.</summary>
    Unknown,
}

/// <summary>Describes why a call failed.</summary>
/// <param name="Code">The stable error code. It comes from the server, such as <c>no_quorum</c>, or from the client: <c>unreachable</c>,
/// <c>timeout</c>, <c>broken_connection</c>, <c>interrupted</c>, <c>bad_answer</c>, <c>tls_failed</c> (a certificate was rejected, or one
/// side does not use TLS) or <c>wrong_port</c> (the endpoint serves another protocol).</param>
/// <param name="Message">A human-readable description of the error.</param>
/// <param name="Status">The HTTP status code, or 0 if there was no response.</param>
public sealed record CallError(string Code, string Message, int Status)
{
    /// <summary>
    /// Gets the state of a rejected cluster change in each shard, if the server returned it; otherwise empty. The change is not rolled back
    /// in shards where it is done or in progress.
    /// </summary>
    public IReadOnlyList<ShardChangeDocument> Shards { get; init; } = [];

    /// <summary>
    /// Gets the zero-based index of the command that failed in an atomic batch; null if the error is not about one command.
    /// </summary>
    public int? Command { get; init; }

    /// <summary>Gets whether the endpoint is running, but the client rejected its TLS certificate.</summary>
    public bool IsCertificateRefused { get; init; }

    /// <summary>Gets what is full, if the write is rejected until someone frees space or raises a quota.</summary>
    public ExhaustedResource Exhausted { get; init; }

    /// <summary>The server no longer knows whether the write was executed, so a retry is useless.</summary>
    internal bool IsForgotten { get; init; }
}

/// <summary>The result of a write.</summary>
/// <param name="Outcome">The outcome of the write.</param>
/// <param name="Version">The new version of the record. After a version mismatch, its current version if the server returned it; otherwise
/// null.</param>
/// <param name="Error">The error, or null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
public readonly record struct WriteResult(CallOutcome Outcome, string? Version, CallError? Error);

/// <summary>The result of reading a value.</summary>
/// <param name="Outcome">The outcome of the read, which is never <see cref="CallOutcome.Unknown"/>.</param>
/// <param name="Value">The value if the outcome is <see cref="CallOutcome.Ok"/>; otherwise empty. The caller owns the memory.</param>
/// <param name="Version">The version of the record; null if no record was read.</param>
/// <param name="Error">The error, or null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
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

    /// <summary>Gets the expiry time of the record, by the cluster's clock; null if the record does not expire.</summary>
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

/// <summary>The result of a call that returns a JSON document.</summary>
/// <param name="Outcome">The outcome of the call. Only a change to the cluster or its users can be
/// <see cref="CallOutcome.Unknown"/>.</param>
/// <param name="Document">The document if the outcome is <see cref="CallOutcome.Ok"/>, else null.</param>
/// <param name="Error">The error, or null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
public readonly record struct DocumentResult<T>(CallOutcome Outcome, T? Document, CallError? Error)
    where T : class;

/// <summary>The result of an increment.</summary>
/// <param name="Outcome">The outcome of the increment.</param>
/// <param name="Value">The new value of the counter if the outcome is <see cref="CallOutcome.Ok"/>; otherwise 0.</param>
/// <param name="Error">The error, or null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
public readonly record struct IncrementResult(CallOutcome Outcome, long Value, CallError? Error);

/// <summary>The result of deleting all records with a prefix.</summary>
/// <param name="Outcome">The outcome of the call. Any failure after the first deleted record is <see cref="CallOutcome.Unknown"/>.</param>
/// <param name="Deleted">The number of records that are known to have been deleted.</param>
/// <param name="Error">The error, or null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
public readonly record struct DeletePrefixResult(CallOutcome Outcome, long Deleted, CallError? Error);

/// <summary>The conditions and the time to live of a write.</summary>
public sealed record PutOptions
{
    /// <summary>Gets the version that the record must have for the write to succeed. The default is null, for no condition.</summary>
    public string? IfVersion { get; init; }

    /// <summary>Gets whether the write succeeds only if the key does not exist. The default is false.</summary>
    public bool IfAbsent { get; init; }

    /// <summary>Gets the time after which the record expires. The default is null, which means that the record does not expire.</summary>
    public TimeSpan? TimeToLive { get; init; }

    /// <summary>
    /// Gets whether the record keeps its existing expiry time. If true, the time to live of the write applies only to a record that has no
    /// expiry time. The default is false.
    /// </summary>
    public bool KeepExpiry { get; init; }
}

/// <summary>Converts the keys and values of JSON documents, which are either text or base64, to bytes.</summary>
public static class RecordBytes
{
    /// <summary>Returns the key of a record as bytes, whether the document has it as text or as base64.</summary>
    public static byte[] KeyOf(RecordDocument record)
    {
        ArgumentNullException.ThrowIfNull(record);
        return record.KeyBase64 is { } base64 ? Convert.FromBase64String(base64) : Encoding.UTF8.GetBytes(record.Key ?? "");
    }

    /// <summary>Returns the value of a record as bytes, whether the document has it as text or as base64.</summary>
    public static byte[] ValueOf(RecordDocument record)
    {
        ArgumentNullException.ThrowIfNull(record);
        return record.ValueBase64 is { } base64 ? Convert.FromBase64String(base64) : Encoding.UTF8.GetBytes(record.Value ?? "");
    }
}
