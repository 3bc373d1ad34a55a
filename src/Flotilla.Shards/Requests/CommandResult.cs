using Flotilla.Registers;

namespace Flotilla.Shards.Requests;

/// <summary>The answer to one <see cref="Command"/> or one get.</summary>
/// <param name="Code">The result code.</param>
/// <param name="Version">After a write or a get, the record's version; after a mismatch, the version found instead.</param>
/// <param name="Value">The value of a get, or the new number of an increment in decimal; otherwise empty.</param>
public readonly record struct CommandResult(ResultCode Code, Data.Version Version, ReadOnlyMemory<byte> Value)
{
    /// <summary>For a get: when the record expires, in milliseconds since the Unix epoch; 0 for never.</summary>
    public long ExpiresAtMs { get; init; }

    /// <summary>Details beyond the result code; null for a success, and if the code needs no further explanation.</summary>
    public Reason? Reason => Code == ResultCode.Ok ? null : ReasonCodec.Decode(in this);

    /// <summary>
    /// Like <see cref="Reason"/>, for the result of a Redis batch. For a batch, a success without a value means that no command has run.
    /// </summary>
    public Reason? ReasonOfBatch => ReasonCodec.DecodeOfBatch(in this);

    /// <summary>
    /// In the answer to a <see cref="WriteIdentity.NameWanted"/>: the identity that the shard has assigned to a write in a leaderless mode,
    /// under which the write can be retried. Null for a refusal.
    /// </summary>
    public RegisterName? DrawnName => Code == ResultCode.Ok ? ReasonCodec.DecodeName(in this) : null;

    /// <summary>A result that is only a code.</summary>
    public static CommandResult Of(ResultCode code) => new(code, default, default);

    /// <summary>The result for a reason, with the code that belongs to it.</summary>
    public static CommandResult Of(Reason reason) => ReasonCodec.Encode(reason);

    /// <summary>The result for a request that a busy shard did not run.</summary>
    public static CommandResult Of(BusyCause cause) => Of(new Reason.Busy(cause));

    /// <summary>The answer to a <see cref="WriteIdentity.NameWanted"/>.</summary>
    public static CommandResult OfDrawn(RegisterName name) => ReasonCodec.EncodeName(ResultCode.Ok, name);

    /// <inheritdoc/>
    public override string ToString() => Reason?.ToString() ?? $"{Code} {Version}, {Value.Length} bytes";
}
