using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// Lets a generated contract without options read the camel case that the other JSON methods write. It would otherwise find no member,
/// and return an empty object. Thread-safe.
/// </summary>
internal static class AnyCase
{
    private static readonly ConditionalWeakTable<JsonTypeInfo, JsonTypeInfo> Copies = [];

    /// <summary>The contract with which to read a record.</summary>
    public static JsonTypeInfo<T> Of<T>(JsonTypeInfo<T> type) =>
        type is { Options: { PropertyNameCaseInsensitive: false, PropertyNamingPolicy: null }, OriginatingResolver: JsonSerializerContext }
            ? (JsonTypeInfo<T>)Copies.GetValue(type, Copy)
            : type;

    private static JsonTypeInfo Copy(JsonTypeInfo type)
    {
        if (!CheckedJson.CanBeCopied(type))
        {
            return type;
        }

        try
        {
            var options = new JsonSerializerOptions(type.Options) { PropertyNameCaseInsensitive = true };
            options.MakeReadOnly();
            return options.GetTypeInfo(type.Type);
        }
        catch (InvalidOperationException)
        {
            return type; // The names of two members differ only in case.
        }
    }
}
