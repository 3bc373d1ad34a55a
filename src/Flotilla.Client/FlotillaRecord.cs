namespace Flotilla.Client;

/// <summary>A key with its value and version, as of the time of the read.</summary>
/// <param name="Key">The key.</param>
/// <param name="Value">The value.</param>
/// <param name="Version">The version. Pass it to a conditional write to avoid overwriting a later change.</param>
public sealed record FlotillaRecord(FlotillaBytes Key, FlotillaBytes Value, RecordVersion Version)
{
    /// <summary>
    /// Gets the Redis type of the record, such as <c>hash</c> or <c>list</c>; null for a string. For all types except strings, the value is
    /// JSON, as described for <see cref="Contracts.Http.RecordDocument.Type"/>.
    /// </summary>
    public string? Type { get; init; }

    /// <summary>Gets the expiry time of the record, by the cluster's clock; null if the record does not expire.</summary>
    public DateTimeOffset? ExpiresAt { get; init; }

    /// <summary>Returns the value after checking that the record is a string, and not a Redis hash or collection.</summary>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: <see cref="Type"/> is not null.</exception>
    public FlotillaBytes PlainValue() => Type is null ? Value : throw WrongType.Of(this);

    /// <summary>
    /// Determines whether two records have the same key, value, version and type. <see cref="ExpiresAt"/> is ignored, because the version
    /// determines it and the writer of a record does not know it.
    /// </summary>
    public bool Equals(FlotillaRecord? other) =>
        other is not null && (Key, Value, Version, Type) == (other.Key, other.Value, other.Version, other.Type);

    /// <inheritdoc/>
    public override int GetHashCode() => HashCode.Combine(Key, Version);

    /// <summary>A string, or the fields of a small hash as JSON. Throws <c>wrong_type</c> for other records.</summary>
    internal FlotillaBytes Content() => Type is WrongType.ReadableHash ? Value : PlainValue();

    // Redis clients can set expiries beyond the year 9999.
    internal static DateTimeOffset? ExpiryOf(long? unixMs) => unixMs > 0
        ? DateTimeOffset.FromUnixTimeMilliseconds(Math.Min(unixMs.Value, DateTimeOffset.MaxValue.ToUnixTimeMilliseconds()))
        : null;
}
