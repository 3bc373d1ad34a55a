using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis.Keys;

/// <summary>The arguments of <c>SCAN</c>.</summary>
/// <param name="Cursor">Where the scan continues; 0 at the beginning.</param>
/// <param name="Pattern">What the keys must match.</param>
/// <param name="Count">About how many keys one call visits; null if the client has not said.</param>
/// <param name="Type">The name of the type that the records must have, in lower case; null for any.</param>
public sealed record ScanOptions(long Cursor, ReadOnlyMemory<byte> Pattern, long? Count, string? Type)
{
    /// <summary>The pattern that all keys match.</summary>
    public static ReadOnlyMemory<byte> Any { get; } = "*"u8.ToArray();

    /// <summary>Reads the arguments, which begin with the name. Returns null and Redis's error if they are wrong.</summary>
    public static ScanOptions? Read(ReadOnlySpan<ReadOnlyMemory<byte>> arguments, out string error)
    {
        error = "ERR invalid cursor";
        var cursor = 0L; // As in Redis, an empty text means 0.
        if (!arguments[1].IsEmpty && (!IntegerText.TryParse(arguments[1].Span, out cursor) || cursor < 0))
        {
            return null;
        }

        error = DataErrors.Syntax;
        var options = new ScanOptions(cursor, Any, Count: null, Type: null);
        for (var at = 2; options is not null && at < arguments.Length; at += 2)
        {
            options = at + 1 < arguments.Length ? options.With(arguments[at].Span, arguments[at + 1], ref error) : null;
        }

        return options;
    }

    /// <summary>Applies one option. Returns null if it is invalid, and then changes <c>error</c> unless it is a syntax error.</summary>
    private ScanOptions? With(ReadOnlySpan<byte> name, ReadOnlyMemory<byte> value, ref string error)
    {
        if (Ascii.EqualsIgnoreCase(name, "match"u8))
        {
            return this with { Pattern = value };
        }

        if (Ascii.EqualsIgnoreCase(name, "type"u8))
        {
            return this with { Type = Encoding.UTF8.GetString(value.Span).ToLowerInvariant() };
        }

        if (!Ascii.EqualsIgnoreCase(name, "count"u8))
        {
            return null;
        }

        if (!IntegerText.TryParse(value.Span, out var count))
        {
            error = DataErrors.NotInteger;
            return null;
        }

        return count < 1 ? null : this with { Count = count };
    }
}
