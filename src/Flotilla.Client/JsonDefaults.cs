using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using System.Text.Unicode;

namespace Flotilla.Client;

/// <summary>
/// The contracts of the JSON methods that get no options. They are those of <see cref="JsonSerializerOptions.Web"/>, except that they also
/// restore public fields, and properties without a public setter.
/// </summary>
[RequiresUnreferencedCode(FlotillaJson.NeedsReflection), RequiresDynamicCode(FlotillaJson.NeedsReflection)]
internal static class JsonDefaults
{
    private const BindingFlags OwnMembers = BindingFlags.Instance | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    private static readonly JsonSerializerOptions Options = CreateOptions();

    /// <summary>The default contract of a type.</summary>
    public static JsonTypeInfo<T> Of<T>()
    {
        try
        {
            return Options.GetTypeInfo<T>();
        }
        catch (InvalidOperationException)
        {
            // A public field can make the contract invalid, for example if it has the name of a property. The type is then used without its
            // fields, and a write throws if that would lose the value of a field.
            return JsonSerializerOptions.Web.GetTypeInfo<T>();
        }
    }

    /// <summary>A copy of some options that also restores properties without a public setter, and the comparers of collections.</summary>
    public static JsonSerializerOptions Restoring(JsonSerializerOptions plain)
    {
        plain.MakeReadOnly(populateMissingResolver: true);
        var options = new JsonSerializerOptions(plain) { TypeInfoResolver = ResolverOver(plain) };
        options.MakeReadOnly();
        return options;
    }

    private static RestoringResolver ResolverOver(JsonSerializerOptions plain) =>
        new(new DefaultJsonTypeInfoResolver { Modifiers = { AddSetters, InitialComparers.Keep } }, plain);

    private static JsonSerializerOptions CreateOptions()
    {
        var options = new JsonSerializerOptions(JsonSerializerDefaults.Web)
        {
            IncludeFields = true,
            InferClosedTypePolymorphism = true,
            NumberHandling = JsonNumberHandling.AllowReadingFromString | JsonNumberHandling.AllowNamedFloatingPointLiterals,

            // An escaped letter takes six bytes. The characters that are special in HTML are still escaped.
            Encoder = JavaScriptEncoder.Create(UnicodeRanges.All),
            TypeInfoResolver = ResolverOver(JsonSerializerOptions.Web),
        };
        options.MakeReadOnly();
        return options;
    }

    private static void AddSetters(JsonTypeInfo type)
    {
        foreach (var member in type.Properties)
        {
            var handling = member.ObjectCreationHandling ?? type.PreferredPropertyObjectCreationHandling;
            if (member is { Get: not null, Set: null, AssociatedParameter: null } && handling != JsonObjectCreationHandling.Populate
                && !ObjectState.IsIgnored(member.AttributeProvider as MemberInfo))
            {
                member.Set = SetterOf(member.AttributeProvider);
            }

            if (member.AttributeProvider is FieldInfo field && !field.IsDefined(typeof(JsonIncludeAttribute)))
            {
                member.IsRequired = false; // Release 1.10.0 did not store the field.
            }
        }
    }

    // Returns null for a computed property, which has neither a setter nor a backing field.
    private static Action<object, object?>? SetterOf(ICustomAttributeProvider? member) => member switch
    {
        FieldInfo field => field.SetValue,
        PropertyInfo { SetMethod: not null } property => property.SetValue,
        PropertyInfo property => SetterOf(property.DeclaringType!.GetField($"<{property.Name}>k__BackingField", OwnMembers)),
        _ => null,
    };
}

/// <summary>Marks the contracts of <see cref="JsonDefaults"/>, in a way that code without reflection can test.</summary>
/// <param name="contracts">Creates the contracts.</param>
/// <param name="withoutAddedSetters">Options that skip the members without a public setter.</param>
internal sealed class RestoringResolver(IJsonTypeInfoResolver contracts, JsonSerializerOptions withoutAddedSetters) : IJsonTypeInfoResolver
{
    private JsonSerializerOptions WithoutAddedSetters => withoutAddedSetters;

    /// <inheritdoc/>
    public JsonTypeInfo? GetTypeInfo(Type type, JsonSerializerOptions options) => contracts.GetTypeInfo(type, options);

    /// <summary>Deserializes a record, a payload or a cached value.</summary>
    public static T? Read<T>(ReadOnlySpan<byte> json, JsonTypeInfo<T> type)
    {
        try
        {
            return JsonSerializer.Deserialize(json, type);
        }
        catch (Exception failure) when (
            failure is NotSupportedException or InvalidOperationException && type.Options.TypeInfoResolver is RestoringResolver resolver)
        {
            // Release 1.10.0 wrote read-only members even if their type cannot be deserialized, and skipped them when it read the record.
            return JsonSerializer.Deserialize(json, resolver.WithoutAddedSetters.GetTypeInfo<T>());
        }
    }
}
