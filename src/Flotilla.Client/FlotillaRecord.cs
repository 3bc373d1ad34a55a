namespace Flotilla.Client;

/// <summary>A record, as it was when it was read.</summary>
/// <param name="Key">The key.</param>
/// <param name="Value">The value.</param>
/// <param name="Version">The version, for a write that must not overwrite a later one.</param>
public sealed record FlotillaRecord(FlotillaBytes Key, FlotillaBytes Value, RecordVersion Version)
{
    /// <summary>As <see cref="Contracts.Http.RecordDocument.Type"/>: null for a string; the value of other types is JSON.</summary>
    public string? Type { get; init; }

    /// <summary>When the record expires, by the cluster's clock; null for never.</summary>
    public DateTimeOffset? ExpiresAt { get; init; }

    /// <summary>The value, for a caller that expects what a put has stored.</summary>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the record has a <see cref="Type"/>.</exception>
    public FlotillaBytes PlainValue() => Type is null ? Value : throw WrongType.Of(this);

    /// <summary>Compares all but <see cref="ExpiresAt"/>, which follows from the version, and which the writer does not know.</summary>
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
