using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// Compares the members of a job's payload with those of the worker's type, at all levels. An unknown member alone was removed from the
/// type, and a missing member alone was added. Both together suggest a rename, after which the handler would miss a value.
/// </summary>
internal sealed class PayloadMembers
{
    private string? _unknown;
    private string? _missing;

    /// <summary>Throws <see cref="JsonException"/> if a payload has an unknown member, and also lacks a member of the type.</summary>
    public static void ThrowIfRenamed(ReadOnlyMemory<byte> json, JsonTypeInfo type)
    {
        if (type.Kind == JsonTypeInfoKind.None)
        {
            return;
        }

        var syntax = new JsonDocumentOptions
        {
            MaxDepth = type.Options.MaxDepth,
            AllowTrailingCommas = true,
            CommentHandling = JsonCommentHandling.Skip,
        };
        using var document = JsonDocument.Parse(json, syntax);
        var members = new PayloadMembers();
        members.Compare(document.RootElement, type);
        if (members is { _unknown: { } unknown, _missing: { } missing })
        {
            throw new JsonException(
                $"The payload does not fit the type {JsonLossCheck.NameOf(type.Type)}: it has the unknown member {unknown}, and lacks "
                + $"{missing}. If the member was renamed, give it its old name with [JsonPropertyName], and retry the job.");
        }
    }

    /// <summary>Whether a read sets a member.</summary>
    public static bool IsRead(JsonPropertyInfo member, JsonTypeInfo type)
    {
        var handling = member.ObjectCreationHandling
            ?? type.PreferredPropertyObjectCreationHandling ?? type.Options.PreferredObjectCreationHandling;
        return member.Set is not null || member.AssociatedParameter is not null || handling == JsonObjectCreationHandling.Populate;
    }

    // The contract of the derived type that an object's discriminator names, or else the declared contract.
    private static JsonTypeInfo ActualTypeOf(JsonElement json, JsonTypeInfo declared)
    {
        if (declared.PolymorphismOptions is not { } polymorphism
            || !json.TryGetProperty(polymorphism.TypeDiscriminatorPropertyName, out var discriminator))
        {
            return declared;
        }

        var named = polymorphism.DerivedTypes.FirstOrDefault(derived => $"{derived.TypeDiscriminator}" == discriminator.ToString());
        return named.DerivedType is { } type ? declared.Options.GetTypeInfo(type) : declared;
    }

    private void Compare(JsonElement json, JsonTypeInfo type)
    {
        if (Nullable.GetUnderlyingType(type.Type) is { } underlying)
        {
            Compare(json, type.Options.GetTypeInfo(underlying));
            return;
        }

        switch (type.Kind, json.ValueKind)
        {
            case (JsonTypeInfoKind.Object, JsonValueKind.Object):
                CompareObject(json, ActualTypeOf(json, type), type.PolymorphismOptions?.TypeDiscriminatorPropertyName);
                break;
            case (JsonTypeInfoKind.Enumerable, JsonValueKind.Array):
                CompareElements(json.EnumerateArray(), type);
                break;
            case (JsonTypeInfoKind.Dictionary, JsonValueKind.Object):
                CompareElements(json.EnumerateObject().Select(static entry => entry.Value), type);
                break;
            case (JsonTypeInfoKind.Union, JsonValueKind.Object or JsonValueKind.Array):
                CompareUnion(json, type);
                break;
        }
    }

    private void CompareElements(IEnumerable<JsonElement> elements, JsonTypeInfo collection)
    {
        var elementType = collection.Options.GetTypeInfo(collection.ElementType!);
        if (elementType.Kind != JsonTypeInfoKind.None)
        {
            foreach (var element in elements)
            {
                Compare(element, elementType);
            }
        }
    }

    private void CompareUnion(JsonElement json, JsonTypeInfo union)
    {
        // Only the serializer knows which case it chooses for this JSON.
        if (json.Deserialize(union) is IUnion { Value: { } value }
            && union.Options.TryGetTypeInfo(value.GetType(), out var chosen))
        {
            Compare(json, chosen);
        }
    }

    private void CompareObject(JsonElement json, JsonTypeInfo type, string? discriminator)
    {
        if (type.Type.IsAssignableTo(typeof(ITuple)) && type.Properties.Count > 0 && json.GetPropertyCount() == 0)
        {
            throw new JsonException(
                $"The payload has no items for the tuple {JsonLossCheck.NameOf(type.Type)}. Release 1.10.0 did not store them.");
        }

        var names = type.Options.PropertyNameCaseInsensitive ? StringComparison.OrdinalIgnoreCase : StringComparison.Ordinal;
        var keepsUnknownMembers = type.Properties.Any(static member => member.IsExtensionData);
        var absent = type.Properties.Where(static member => !member.IsExtensionData).ToList();
        foreach (var stored in json.EnumerateObject())
        {
            var name = stored.Name;
            if (absent.Find(member => member.Name.Equals(name, names)) is { } known)
            {
                absent.Remove(known);
                if (known.CustomConverter is null && IsRead(known, type) && type.Options.TryGetTypeInfo(known.PropertyType, out var inner))
                {
                    Compare(stored.Value, inner);
                }
            }
            else if (name is "$ref")
            {
                return; // The object's members are where it first occurs.
            }
            else if (!keepsUnknownMembers && name != discriminator && name is not ("$id" or "$type"))
            {
                _unknown ??= $"\"{name}\"";
            }
        }

        if (absent.Find(member => member.Get is not null && IsRead(member, type)) is { } lacking)
        {
            _missing ??= $"\"{lacking.Name}\" of {JsonLossCheck.NameOf(type.Type)}";
        }
    }
}
