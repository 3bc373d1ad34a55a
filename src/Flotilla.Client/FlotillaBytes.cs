using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// The bytes of a key or a value. Strings, byte arrays and <c>ReadOnlyMemory</c> convert to this type implicitly; strings are encoded as
/// UTF-8. Arrays and memory are not copied, so do not modify them until the call has completed.
/// </summary>
/// <param name="memory">The bytes to wrap.</param>
[TypeConverter(typeof(FlotillaBytesTextConverter))]
[method: JsonConstructor]
public readonly struct FlotillaBytes(ReadOnlyMemory<byte> memory) : IEquatable<FlotillaBytes>
{
    // The default encoding replaces half a surrogate pair, so that two strings would name one record.
    private static readonly UTF8Encoding Strict = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <summary>Gets the bytes, without copying them.</summary>
    public ReadOnlyMemory<byte> Memory => memory;

    /// <summary>If these bytes are the JSON view of a Redis hash or collection, the Redis type of that record; otherwise null.</summary>
    [JsonIgnore]
    internal string? ShownType { get; init; }

    /// <summary>Encodes a string as UTF-8.</summary>
    /// <exception cref="ArgumentException">The string is null or contains an unpaired surrogate.</exception>
    public static implicit operator FlotillaBytes(string text) => new(Strict.GetBytes(text));

    /// <summary>Wraps a byte array without copying it.</summary>
    /// <exception cref="ArgumentNullException">The array is null.</exception>
    public static implicit operator FlotillaBytes(byte[] bytes) => new(bytes ?? throw new ArgumentNullException(nameof(bytes)));

    /// <summary>Wraps a region of memory without copying it.</summary>
    public static implicit operator FlotillaBytes(ReadOnlyMemory<byte> bytes) => new(bytes);

    /// <summary>Determines whether two instances contain the same bytes.</summary>
    public static bool operator ==(FlotillaBytes left, FlotillaBytes right) => left.Equals(right);

    /// <summary>Determines whether two instances contain different bytes.</summary>
    public static bool operator !=(FlotillaBytes left, FlotillaBytes right) => !left.Equals(right);

    /// <summary>Serializes a value as UTF-8 JSON, using the specified type metadata.</summary>
    /// <exception cref="NotSupportedException">The value would not come back from its JSON. The message names the member.</exception>
    public static FlotillaBytes Json<T>(T value, JsonTypeInfo<T> type) => CheckedJson.Record(value, type);

    /// <summary>
    /// Serializes a value as UTF-8 JSON, using reflection. <see cref="FlotillaJson"/> describes the default options.
    /// </summary>
    /// <exception cref="NotSupportedException">The value would not come back from its JSON. The message names the member.</exception>
    [RequiresUnreferencedCode(FlotillaJson.NeedsReflection), RequiresDynamicCode(FlotillaJson.NeedsReflection)]
    [OverloadResolutionPriority(-1)]
    public static FlotillaBytes Json<T>(T value, JsonSerializerOptions? options = null) => Json(value, FlotillaJson.TypeOf<T>(options));

    /// <summary>Deserializes the bytes from JSON.</summary>
    /// <exception cref="JsonException">The bytes are not valid JSON for the requested type.</exception>
    /// <exception cref="FlotillaException"><c>wrong_type</c>: the bytes are only the summary of a Redis collection, or a hash encoded in
    /// base64, so members of the requested type would be left empty.</exception>
    public T? As<T>(JsonTypeInfo<T> type)
    {
        ArgumentNullException.ThrowIfNull(type);
        var hasContent = ShownType is null or WrongType.ReadableHash;
        if (!hasContent && !type.Properties.All(IsInSummary))
        {
            throw WrongType.NotReadable(ShownType!);
        }

        return RestoringResolver.Read(memory.Span, AnyCase.Of(type));
    }

    /// <summary>Copies the bytes to a new array.</summary>
    public byte[] ToArray() => memory.ToArray();

    /// <summary>Decodes the bytes as UTF-8. Invalid byte sequences are replaced with U+FFFD.</summary>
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

    // Instead of its elements, the JSON view of a collection has only a summary with these members.
    private static bool IsInSummary(JsonPropertyInfo member) => member.Name.ToUpperInvariant() is "REDISTYPE" or "LENGTH" or "BYTES";
}
