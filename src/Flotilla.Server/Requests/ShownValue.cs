using System.Buffers;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.RegularExpressions;
using System.Text.Unicode;
using Flotilla.Redis;
using Flotilla.Redis.Collections;

namespace Flotilla.Server.Requests;

/// <summary>
/// A value as HTTP and gRPC return it: a string unchanged, and every other type as JSON with the type's name. For a collection, the JSON is
/// only a summary, which <see cref="ToStored"/> can't convert back.
/// </summary>
/// <param name="Bytes">The value. JSON is a copy of up to six times the stored size, which the caller must count as its memory.</param>
/// <param name="Type">The name of the type; null for a string.</param>
internal readonly partial record struct ShownValue(ReadOnlyMemory<byte> Bytes, string? Type)
{
    /// <summary>The type of a small hash, which is shown as a JSON object with its fields in order.</summary>
    public const string Hash = "hash";

    /// <summary>The type of a small hash whose field names and values are all shown in base64, because one of them is not UTF-8.</summary>
    public const string HashBase64 = "hash-base64";

    /// <summary>
    /// The type of a large hash, and of one in which fields have a TTL. It has its own name, so that no client mistakes the summary for the
    /// fields.
    /// </summary>
    public const string LargeHash = "hash-large";

    /// <summary>The stored bytes of a type that this release does not know.</summary>
    public const string Unknown = "unknown";

    private static readonly JsonWriterOptions Json = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping, SkipValidation = true };

    /// <summary>Shows the value of a record.</summary>
    public static ShownValue Of(ReadOnlyMemory<byte> stored) => RecordTypes.Of(stored.Span) switch
    {
        RecordType.String => new ShownValue(stored, null),
        RecordType.Hash when HashValue.Read(stored) is { } hash => OfHash(hash),
        _ => Root.Read(stored) is { } root ? SummaryOf(root) : new ShownValue(stored, Unknown),
    };

    /// <summary>Whether bytes are what <see cref="Of"/> shows of a collection.</summary>
    public static bool IsSummary(ReadOnlySpan<byte> bytes) =>
        bytes.StartsWith("{\"redisType\""u8) && Summary().IsMatch(Encoding.Latin1.GetString(bytes));

    /// <summary>
    /// The reverse of <see cref="Of"/>: returns the bytes whose put makes a record of the same type and content. If the type says hash
    /// but the bytes are not the JSON of one, they stay a string, because the <c>type</c> in an imported file may mean something else.
    /// </summary>
    public ReadOnlyMemory<byte> ToStored() => Type is Hash or HashBase64 ? ToHash() : Bytes;

    [GeneratedRegex(
        """^\{"redisType":"[a-z]+","length":[0-9]+,"bytes":[0-9]+(?:,"expiringFields":[0-9]+)?\}$""",
        RegexOptions.None,
        Timeout.Infinite)]
    private static partial Regex Summary();

    private static ShownValue SummaryOf(in Root root)
    {
        var name = RecordTypes.NameOf(root.Type);
        var expiring = root.ExpiringFields > 0 ? $",\"expiringFields\":{root.ExpiringFields}" : "";
        var json = $$"""{"redisType":"{{name}}","length":{{root.Length}},"bytes":{{root.Bytes}}{{expiring}}}""";
        return new ShownValue(Encoding.ASCII.GetBytes(json), root.Type == RecordType.Hash ? LargeHash : name);
    }

    private static ShownValue OfHash(HashValue hash)
    {
        var isText = hash.Fields.All(static field => Utf8.IsValid(field.Name.Span) && Utf8.IsValid(field.Value.Span));
        var json = new ArrayBufferWriter<byte>();
        using (var writer = new Utf8JsonWriter(json, Json))
        {
            writer.WriteStartObject();
            foreach (var (name, value) in hash.Fields)
            {
                if (isText)
                {
                    writer.WriteString(name.Span, value.Span);
                }
                else
                {
                    writer.WriteBase64String(Convert.ToBase64String(name.Span), value.Span);
                }
            }

            writer.WriteEndObject();
        }

        // The buffer may be twice as long as its content, and callers count only the content.
        return new ShownValue(json.WrittenSpan.ToArray(), isText ? Hash : HashBase64);
    }

    private ReadOnlyMemory<byte> ToHash()
    {
        Func<string, byte[]> decode = Type is Hash ? Encoding.UTF8.GetBytes : Convert.FromBase64String;
        try
        {
            using var json = JsonDocument.Parse(Bytes);
            var fields = json.RootElement.EnumerateObject()
                .Select(field => new HashField(decode(field.Name), decode(field.Value.GetString() ?? throw new FormatException())))
                .ToList();
            return fields.Count > 0 ? HashValue.Encode(fields) : Bytes;
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException or FormatException)
        {
            return Bytes;
        }
    }
}
