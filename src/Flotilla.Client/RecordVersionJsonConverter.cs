using System.Text.Json;
using System.Text.Json.Serialization;

namespace Flotilla.Client;

/// <summary>
/// Converts a <see cref="RecordVersion"/> to and from a JSON string. System.Text.Json uses this converter automatically; it is public so
/// that source-generated contexts can reference it.
/// </summary>
/// <remarks>
/// Old releases serialized every version as <c>{}</c>. The converter reads that as 0.0.0.1, which matches no record and is lower
/// than every fencing token.
/// </remarks>
public sealed class RecordVersionJsonConverter : JsonConverter<RecordVersion>
{
    /// <inheritdoc/>
    public override RecordVersion Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options)
    {
        if (reader.TokenType == JsonTokenType.String)
        {
            return Parse(reader.GetString());
        }

        var isEmptyObject = reader.TokenType == JsonTokenType.StartObject && reader.Read() && reader.TokenType == JsonTokenType.EndObject;
        return isEmptyObject ? RecordVersion.Lost : throw NoVersion();
    }

    /// <inheritdoc/>
    public override void Write(Utf8JsonWriter writer, RecordVersion value, JsonSerializerOptions options) =>
        writer.WriteStringValue(value.ToString());

    /// <inheritdoc/>
    public override RecordVersion ReadAsPropertyName(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        Parse(reader.GetString());

    /// <inheritdoc/>
    public override void WriteAsPropertyName(Utf8JsonWriter writer, RecordVersion value, JsonSerializerOptions options) =>
        writer.WritePropertyName(value.ToString());

    private static RecordVersion Parse(string? text) => RecordVersion.TryParse(text, out var version) ? version : throw NoVersion();

    private static JsonException NoVersion() => new("A version must be a string with four numbers, such as \"1.0.42.0\".");
}
