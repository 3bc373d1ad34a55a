using System.Runtime.Serialization;

namespace Flotilla.Client;

/// <summary>
/// A command for <see cref="FlotillaClient.BatchAsync"/> or <c>FlotillaClient.AtomicAsync</c>. Keys and values are not copied, so do not
/// modify their memory until the call has completed.
/// </summary>
public readonly record struct BatchCommand
{
    /// <summary>The operation; HTTP has it as <c>op</c>.</summary>
    internal BatchOp Op { get; private init; }

    internal ReadOnlyMemory<byte> Key { get; private init; }

    internal ReadOnlyMemory<byte> Value { get; private init; }

    internal PutOptions? Options { get; private init; }

    internal long Delta { get; private init; }

    /// <summary>Creates a command that writes a value. <c>options</c> can set conditions and a time to live.</summary>
    public static BatchCommand Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options = null) =>
        new() { Op = BatchOp.Put, Key = key, Value = value, Options = options };

    /// <summary>Creates a command that deletes a record. If <c>ifVersion</c> is not null, the record must have that version.</summary>
    public static BatchCommand Delete(ReadOnlyMemory<byte> key, string? ifVersion = null) =>
        new() { Op = BatchOp.Delete, Key = key, Options = ifVersion is null ? null : new PutOptions { IfVersion = ifVersion } };

    /// <summary>
    /// Creates a command that increments a counter, which is a 64-bit integer stored as decimal text. A missing key counts as 0.
    /// </summary>
    public static BatchCommand Increment(ReadOnlyMemory<byte> key, long delta = 1) =>
        new() { Op = BatchOp.Increment, Key = key, Delta = delta };

    /// <summary>
    /// Creates a command that increments a counter. A missing key counts as 0. <c>timeToLive</c> applies only if the counter has no expiry
    /// time yet.
    /// </summary>
    public static BatchCommand Increment(ReadOnlyMemory<byte> key, long delta, TimeSpan? timeToLive) =>
        Increment(key, delta) with { Options = timeToLive is null ? null : new PutOptions { TimeToLive = timeToLive } };

    /// <summary>
    /// Creates a command that sets the time to live of a record. Null removes the expiry time. Atomic batches do not support this command.
    /// </summary>
    public static BatchCommand Expire(ReadOnlyMemory<byte> key, TimeSpan? timeToLive) =>
        new() { Op = BatchOp.Expire, Key = key, Options = new PutOptions { TimeToLive = timeToLive } };

    /// <summary>
    /// Creates a condition for an atomic batch: the batch fails unless the record has the specified version. A null version requires that
    /// the key does not exist.
    /// </summary>
    public static BatchCommand Check(ReadOnlyMemory<byte> key, string? version) =>
        new() { Op = BatchOp.Check, Key = key, Options = new PutOptions { IfVersion = version, IfAbsent = version is null } };

    /// <summary>Creates a command that reads a value. Atomic batches do not support this command.</summary>
    public static BatchCommand Get(ReadOnlyMemory<byte> key) => new() { Op = BatchOp.Get, Key = key };

    /// <summary>Copies the key and the value, so that the caller may change the memory.</summary>
    internal BatchCommand Copied()
    {
        var bytes = new byte[Key.Length + Value.Length];
        Key.CopyTo(bytes);
        Value.CopyTo(bytes.AsMemory(Key.Length));
        return this with { Key = bytes.AsMemory(0, Key.Length), Value = bytes.AsMemory(Key.Length) };
    }
}

/// <summary>The operation of a command.</summary>
internal enum BatchOp
{
    Put,
    Delete,
    Increment,
    Get,
    Check,
    Expire,
}

/// <summary>The result of one command of a batch.</summary>
/// <param name="Outcome">The outcome of the command, with the same meaning as for an individual call.</param>
/// <param name="Value">The value that a get has read, or the new value of a counter as decimal text; empty for other commands. The caller
/// owns the memory.</param>
/// <param name="Version">The version of the record. After a version mismatch, its current version if the server returned it; otherwise
/// null.</param>
/// <param name="Error">The error, or null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
[DataContract]
public readonly record struct BatchResult(
    [property: DataMember] CallOutcome Outcome,
    ReadOnlyMemory<byte> Value,
    [property: DataMember] string? Version,
    [property: DataMember] CallError? Error)
{
    /// <summary>Gets the Redis type of the record that a get has read, such as <c>hash</c> or <c>list</c>; null for a string.</summary>
    [DataMember]
    public string? Type { get; init; }

    /// <summary>Gets the expiry time of the record that a get has read, by the cluster's clock; null if it does not expire.</summary>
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

/// <summary>The result of an atomic batch.</summary>
/// <param name="Outcome">The outcome of the batch; <see cref="CallOutcome.VersionMismatch"/> if a condition failed. Nothing was written
/// unless the outcome is <see cref="CallOutcome.Ok"/> or <see cref="CallOutcome.Unknown"/>.</param>
/// <param name="Results">The result of each command, in order, if the outcome is <see cref="CallOutcome.Ok"/>; otherwise empty.</param>
/// <param name="Version">After a version mismatch, the current version of the record; null if the record does not exist.</param>
/// <param name="Error">The error, or null if the outcome is <see cref="CallOutcome.Ok"/>. <see cref="CallError.Command"/> is the index of
/// the command that failed.</param>
public readonly record struct AtomicResult(CallOutcome Outcome, IReadOnlyList<BatchResult> Results, string? Version, CallError? Error);
