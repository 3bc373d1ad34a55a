using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// Serializes the values of one type, and throws <see cref="NotSupportedException"/> if a value would not come back from its JSON. It
/// writes with a copy of the caller's contract, in which each type has a <see cref="JsonLossCheck"/>. Thread-safe.
/// </summary>
internal sealed class CheckedJson : IJsonTypeInfoResolver
{
    private static readonly ConditionalWeakTable<JsonTypeInfo, CheckedJson> Records = [];
    private static readonly ConditionalWeakTable<JsonTypeInfo, CheckedJson> Payloads = [];

    private readonly JsonTypeInfo _original;
    private readonly JsonTypeInfo _checked;
    private readonly Lazy<JsonTypeInfo> _unchecked;
    private volatile bool _hasUnions;
    private volatile bool _hasComputedMembers;

    private CheckedJson(JsonTypeInfo original, JavaScriptEncoder? encoder)
    {
        _original = original;
        _unchecked = new(() => CopyWith(original.Options.TypeInfoResolver));
        _checked = CanBeCopied(original) ? CopyWith(this) : original;

        JsonTypeInfo CopyWith(IJsonTypeInfoResolver? resolver)
        {
            var options = new JsonSerializerOptions(original.Options) { TypeInfoResolver = resolver, Encoder = encoder };
            options.MakeReadOnly();
            return options.GetTypeInfo(original.Type);
        }
    }

    /// <summary>Serializes the value of a record.</summary>
    public static byte[] Record<T>(T value, JsonTypeInfo<T> type)
    {
        ArgumentNullException.ThrowIfNull(type);
        if (typeof(T) == typeof(object) && value is not null)
        {
            // The reader of a record names the type, so the value only has to come back as the type that it really has.
            if (type.Options.TryGetTypeInfo(value.GetType(), out var actualType) && actualType.Type != typeof(object))
            {
                ForRecords(actualType).Write<object>(value);
            }

            return JsonSerializer.SerializeToUtf8Bytes(value, type);
        }

        return ForRecords(type).Write(value);
    }

    /// <summary>Serializes the payload of a job. A payload has a size limit and is never part of HTML, so it has few escapes.</summary>
    public static byte[] Payload<T>(T value, JsonTypeInfo<T> type) =>
        Payloads.GetValue(type, static type => new CheckedJson(type, JavaScriptEncoder.UnsafeRelaxedJsonEscaping)).Write(value);

    /// <summary>
    /// Whether a contract can be built again with other options. One that was built by hand has no resolver for that, and a context that
    /// only serializes describes no members.
    /// </summary>
    public static bool CanBeCopied(JsonTypeInfo type)
    {
        if (type.Options.TypeInfoResolver is null || !type.Options.TryGetTypeInfo(type.Type, out var resolved) || resolved != type)
        {
            return false;
        }

        const JsonSourceGenerationMode WriteOnly = JsonSourceGenerationMode.Serialization;
        return type.OriginatingResolver is not JsonSerializerContext context || !context.GetType().GetCustomAttributes().Any(
            static attribute => attribute is JsonSourceGenerationOptionsAttribute { GenerationMode: WriteOnly }
                or JsonSerializableAttribute { GenerationMode: WriteOnly });
    }

    /// <inheritdoc/>
    public JsonTypeInfo? GetTypeInfo(Type type, JsonSerializerOptions options)
    {
        var contract = _original.Options.TypeInfoResolver!.GetTypeInfo(type, options);
        if (contract is null || contract.Converter.GetType().Assembly != typeof(JsonConverter).Assembly)
        {
            return contract; // The application's own converter decides what its type needs.
        }

        if (type == typeof(string))
        {
            return JsonMetadataServices.CreateValueInfo<string>(options, new WholeTextConverter());
        }

        if (type == typeof(object))
        {
            return JsonMetadataServices.CreateValueInfo<object>(options, new UntypedValueConverter());
        }

        if (contract.Kind == JsonTypeInfoKind.Union)
        {
            _hasUnions = true;
        }
        else if (contract.Kind != JsonTypeInfoKind.None && !IsWrapper(contract))
        {
            RemoveUnnamedDerivedTypes(contract);
            SkipComputedMembers(contract);
            var check = new Lazy<JsonLossCheck>(() => new JsonLossCheck(_original.Options.GetTypeInfo(type)));
            contract.OnSerializing += value => check.Value.ThrowIfLossy(value);
        }

        return contract;
    }

    // Nullable and the options of F# pass their value on to the contract of its own type.
    private static bool IsWrapper(JsonTypeInfo contract) =>
        Nullable.GetUnderlyingType(contract.Type) is not null || contract is { Kind: JsonTypeInfoKind.Object, ElementType: not null };

    private static CheckedJson ForRecords(JsonTypeInfo type) =>
        Records.GetValue(type, static type => new CheckedJson(type, type.Options.Encoder));

    // A derived type without a discriminator is read as its base type. Without its registration, it is refused like any other derived type.
    private static void RemoveUnnamedDerivedTypes(JsonTypeInfo contract)
    {
        if (contract is not { PolymorphismOptions.DerivedTypes: { Count: > 0 } derivedTypes, TypeClassifier: null })
        {
            return;
        }

        foreach (var unnamed in derivedTypes.Where(static derived => derived.TypeDiscriminator is null).ToList())
        {
            derivedTypes.Remove(unnamed);
        }

        if (derivedTypes.Count == 0)
        {
            contract.PolymorphismOptions = null;
        }
    }

    // Nobody reads a computed member back, so its value need not pass the check. The check of its owner covers the state behind it.
    private void SkipComputedMembers(JsonTypeInfo contract)
    {
        foreach (var member in contract.Properties)
        {
            var mayBeRefused = !member.PropertyType.IsPrimitive && member.PropertyType != typeof(string);
            if (mayBeRefused && member is { Get: not null, IsExtensionData: false } && !PayloadMembers.IsRead(member, contract))
            {
                member.ShouldSerialize = static (_, _) => false;
                _hasComputedMembers = true;
            }
        }
    }

    private byte[] Write<T>(T value)
    {
        try
        {
            var json = _checked is JsonTypeInfo<T> typed
                ? JsonSerializer.SerializeToUtf8Bytes(value, typed)
                : JsonSerializer.SerializeToUtf8Bytes(value, _checked);
            if (_hasComputedMembers)
            {
                json = JsonSerializer.SerializeToUtf8Bytes(value, _unchecked.Value);
            }

            if (_hasUnions)
            {
                // JSON does not name the case of a union, so only a read shows whether the case can be recognized.
                JsonLossCheck.ReadBack(json, _original);
            }

            return json;
        }
        catch (NotSupportedException loss)
        {
            // The serializer has added the path of the member to the message.
            throw new NotSupportedException($"This {JsonLossCheck.NameOf(_original.Type)} cannot be stored as JSON. {loss.Message}", loss);
        }
    }

    /// <summary>Refuses half a surrogate pair, which the serializer would replace with U+FFFD.</summary>
    private sealed class WholeTextConverter : JsonConverter<string>
    {
        public override string? Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) => reader.GetString();

        public override void Write(Utf8JsonWriter writer, string value, JsonSerializerOptions options) =>
            writer.WriteStringValue(Whole(value));

        public override void WriteAsPropertyName(Utf8JsonWriter writer, string value, JsonSerializerOptions options) =>
            JsonMetadataServices.StringConverter.WriteAsPropertyName(writer, Whole(value), options);

        private static string Whole(string text)
        {
            var rest = text.AsSpan();
            while (rest.IndexOfAnyInRange('\uD800', '\uDFFF') is >= 0 and var index)
            {
                if (index + 1 == rest.Length || !char.IsSurrogatePair(rest[index], rest[index + 1]))
                {
                    throw new NotSupportedException("A string has an unpaired surrogate. Do not cut text in the middle of a character.");
                }

                rest = rest[(index + 2)..];
            }

            return text;
        }
    }

    /// <summary>Refuses the value of a member that is declared as <c>object</c>, unless it is JSON already.</summary>
    private sealed class UntypedValueConverter : JsonConverter<object>
    {
        public override object Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            JsonElement.ParseValue(ref reader);

        public override void Write(Utf8JsonWriter writer, object value, JsonSerializerOptions options)
        {
            switch (value)
            {
                case JsonElement element:
                    element.WriteTo(writer);
                    break;
                case JsonNode node when options.UnknownTypeHandling == JsonUnknownTypeHandling.JsonNode:
                    node.WriteTo(writer);
                    break;
                default:
                    throw Untyped(value);
            }
        }

        public override void WriteAsPropertyName(Utf8JsonWriter writer, object value, JsonSerializerOptions options) =>
            throw Untyped(value);

        private static NotSupportedException Untyped(object value) => new(
            $"A value of the type {JsonLossCheck.NameOf(value.GetType())} is declared as object, so it would come back as a JsonElement. "
            + "Declare its real type, or use JsonElement or JsonNode.");
    }
}
