namespace Flotilla.Client;

/// <summary>A record, as it was when it was read.</summary>
/// <param name="Key">The key.</param>
/// <param name="Value">The value.</param>
/// <param name="Version">The version, for a write that must not overwrite a later one.</param>
public sealed record FlotillaRecord(FlotillaBytes Key, FlotillaBytes Value, RecordVersion Version)
{
    /// <summary><c>hash</c> or <c>hash-base64</c> for a hash of Redis clients, whose value is then JSON. Null for other values.</summary>
    public string? Type { get; init; }
}
