using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// A key or a value. Strings, arrays and memory convert to it by themselves; a string becomes UTF-8. Bytes are not copied, so do not
/// change them until the call has ended.
/// </summary>
/// <param name="memory">The bytes.</param>
[TypeConverter(typeof(FlotillaBytesTextConverter))]
[method: JsonConstructor]
public readonly struct FlotillaBytes(ReadOnlyMemory<byte> memory) : IEquatable<FlotillaBytes>
{
    // The default encoding replaces half a surrogate pair, so that two strings would name one record.
    private static readonly UTF8Encoding Strict = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <summary>The bytes.</summary>
    public ReadOnlyMemory<byte> Memory => memory;

    /// <summary>The Redis type of the record that these bytes show as JSON; null for all other bytes.</summary>
    internal string? ShownType { get; init; }

    /// <summary>The text as UTF-8.</summary>
    /// <exception cref="ArgumentException">The text is null, or contains half a surrogate pair.</exception>
    public static implicit operator FlotillaBytes(string text) => new(Strict.GetBytes(text));

    /// <summary>The bytes of the array.</summary>
    /// <exception cref="ArgumentNullException">The array is null.</exception>
    public static implicit operator FlotillaBytes(byte[] bytes) => new(bytes ?? throw new ArgumentNullException(nameof(bytes)));

    /// <summary>The bytes of the memory.</summary>
    public static implicit operator FlotillaBytes(ReadOnlyMemory<byte> bytes) => new(bytes);

    /// <summary>Whether both have the same bytes.</summary>
    public static bool operator ==(FlotillaBytes left, FlotillaBytes right) => left.Equals(right);

    /// <summary>Whether the bytes differ.</summary>
    public static bool operator !=(FlotillaBytes left, FlotillaBytes right) => !left.Equals(right);

    /// <summary>A value as JSON.</summary>
    public static FlotillaBytes Json<T>(T value, JsonTypeInfo<T> type) => JsonSerializer.SerializeToUtf8Bytes(value, type);

    /// <summary>A value as JSON, by reflection. The default options are <see cref="JsonSerializerOptions.Web"/>.</summary>
    [RequiresUnreferencedCode(FlotillaJson.NeedsReflection), RequiresDynamicCode(FlotillaJson.NeedsReflection)]
    [OverloadResolutionPriority(-1)]
    public static FlotillaBytes Json<T>(T value, JsonSerializerOptions? options = null) => Json(value, FlotillaJson.TypeOf<T>(options));

    /// <summary>Reads the bytes as JSON.</summary>
    /// <exception cref="JsonException">They are not JSON of this type.</exception>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: they are the summary of a collection, or a hash in base64, and the type has
    /// members that would stay empty.</exception>
    public T? As<T>(JsonTypeInfo<T> type)
    {
        ArgumentNullException.ThrowIfNull(type);
        var hasContent = ShownType is null or WrongType.ReadableHash;
        if (!hasContent && !type.Properties.All(IsInSummary))
        {
            throw WrongType.NotReadable(ShownType!);
        }

        return JsonSerializer.Deserialize(memory.Span, type);
    }

    /// <summary>A copy of the bytes.</summary>
    public byte[] ToArray() => memory.ToArray();

    /// <summary>Reads the bytes as UTF-8. Bytes that are not valid become U+FFFD.</summary>
    public override string ToString() => Encoding.UTF8.GetString(memory.Span);

    /// <inheritdoc/>
    public bool Equals(FlotillaBytes other) => memory.Span.SequenceEqual(other.Memory.Span);

    /// <inheritdoc/>
    public override bool Equals(object? obj) => obj is FlotillaBytes other && Equals(other);

    /// <inheritdoc/>
    public override int GetHashCode()
    {
        var hash = default(HashCode);
        hash.AddBytes(memory.Span);
        return hash.ToHashCode();
    }

    /// <summary>The bytes for a put. Throws <c>wrong_type</c> if they only show a record of a Redis type.</summary>
    internal ReadOnlyMemory<byte> ToStore() => ShownType is null ? memory : throw WrongType.NotWritable(ShownType);

    private static bool IsInSummary(JsonPropertyInfo member) => member.Name.ToUpperInvariant() is "REDISTYPE" or "LENGTH" or "BYTES";
}
