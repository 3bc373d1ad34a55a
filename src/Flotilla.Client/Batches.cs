using System.Runtime.Serialization;

namespace Flotilla.Client;

/// <summary>
/// One command of a batch (<see cref="FlotillaClient.BatchAsync"/>). Do not change the memory of keys and values until the call
/// has ended.
/// </summary>
public readonly record struct BatchCommand
{
    /// <summary>The operation; HTTP has it as <c>op</c>.</summary>
    internal BatchOp Op { get; private init; }

    internal ReadOnlyMemory<byte> Key { get; private init; }

    internal ReadOnlyMemory<byte> Value { get; private init; }

    internal PutOptions? Options { get; private init; }

    internal long Delta { get; private init; }

    /// <summary>Writes a value, optionally under conditions.</summary>
    public static BatchCommand Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options = null) =>
        new() { Op = BatchOp.Put, Key = key, Value = value, Options = options };

    /// <summary>Deletes a record, optionally only if it has a certain version.</summary>
    public static BatchCommand Delete(ReadOnlyMemory<byte> key, string? ifVersion = null) =>
        new() { Op = BatchOp.Delete, Key = key, Options = ifVersion is null ? null : new PutOptions { IfVersion = ifVersion } };

    /// <summary>Adds to a decimal 64-bit integer. A missing record counts as 0.</summary>
    public static BatchCommand Increment(ReadOnlyMemory<byte> key, long delta = 1) =>
        new() { Op = BatchOp.Increment, Key = key, Delta = delta };

    /// <summary>Adds to a counter, which gets the time to live unless it has an expiry.</summary>
    public static BatchCommand Increment(ReadOnlyMemory<byte> key, long delta, TimeSpan? timeToLive) =>
        Increment(key, delta) with { Options = timeToLive is null ? null : new PutOptions { TimeToLive = timeToLive } };

    /// <summary>Sets a record's time to live, or for null removes its expiry. Not for atomic batches.</summary>
    public static BatchCommand Expire(ReadOnlyMemory<byte> key, TimeSpan? timeToLive) =>
        new() { Op = BatchOp.Expire, Key = key, Options = new PutOptions { TimeToLive = timeToLive } };

    /// <summary>
    /// For atomic batches: writes nothing, and makes the batch fail unless the record has this version. Null means that there
    /// must be no record.
    /// </summary>
    public static BatchCommand Check(ReadOnlyMemory<byte> key, string? version) =>
        new() { Op = BatchOp.Check, Key = key, Options = new PutOptions { IfVersion = version, IfAbsent = version is null } };

    /// <summary>Reads a value.</summary>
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
/// <param name="Outcome">How the command ended, with the same meaning as for a single call.</param>
/// <param name="Value">For a get the value, for an increment the new number in decimal; else empty. The memory belongs to the
/// caller.</param>
/// <param name="Version">The record's version. For a mismatch the present version, if the server returned it. Else null.</param>
/// <param name="Error">Null if the outcome is <see cref="CallOutcome.Ok"/>.</param>
[DataContract]
public readonly record struct BatchResult(
    [property: DataMember] CallOutcome Outcome,
    ReadOnlyMemory<byte> Value,
    [property: DataMember] string? Version,
    [property: DataMember] CallError? Error)
{
    /// <summary>For a get the type of the value, as <see cref="GetResult.Type"/>; null for a string.</summary>
    [DataMember]
    public string? Type { get; init; }

    /// <summary>For a get, when the record expires, by the cluster's clock; null for never.</summary>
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
/// <param name="Outcome">How the batch ended; <see cref="CallOutcome.VersionMismatch"/> if a condition did not hold. Nothing was
/// written, unless this is <see cref="CallOutcome.Ok"/> or <see cref="CallOutcome.Unknown"/>.</param>
/// <param name="Results">For <see cref="CallOutcome.Ok"/> the result of each command, in their order; else empty.</param>
/// <param name="Version">For a mismatch the record's present version, if there is a record.</param>
/// <param name="Error">Null if the outcome is <see cref="CallOutcome.Ok"/>. <see cref="CallError.Command"/> is the index of the
/// command that failed.</param>
public readonly record struct AtomicResult(CallOutcome Outcome, IReadOnlyList<BatchResult> Results, string? Version, CallError? Error);
