using System.Collections;
using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// Finds out whether an object or a collection would come back from its JSON. Its members and elements have checks of their own.
/// Thread-safe.
/// </summary>
/// <remarks>
/// The contract is examined once. For most types it shows that all state is restored, and a value then costs one comparison of types.
/// Only a type that leaves a doubt, such as one with a private field, has each of its values read back and compared.
/// </remarks>
internal sealed class JsonLossCheck
{
    private static readonly Type[] Stacks =
        [typeof(Stack), typeof(Stack<>), typeof(ConcurrentStack<>), typeof(ImmutableStack<>), typeof(IImmutableStack<>)];

    private readonly JsonTypeInfo _contract;
    private readonly bool _needsExactType;
    private readonly bool _isStack;
    private readonly bool _isKnownToBeReadable;
    private readonly List<(string Name, Func<object, object?> Get)> _doubtfulMembers = [];

    /// <summary>Examines the contract of an object, a collection or a dictionary.</summary>
    public JsonLossCheck(JsonTypeInfo contract)
    {
        _contract = contract;
        var type = contract.Type;
        var fields = ObjectState.FieldsOf(type);
        if (contract.Kind == JsonTypeInfoKind.Object)
        {
            // An application that falls back to the base type has chosen to drop the members of derived types.
            _needsExactType = contract.PolymorphismOptions
                is null or { UnknownDerivedTypeHandling: JsonUnknownDerivedTypeHandling.FailSerialization };
            _isKnownToBeReadable = HasUsableConstructor(contract);
            var restored = contract.Properties.Where(IsRestored).Select(MemberNameOf).ToHashSet(StringComparer.OrdinalIgnoreCase);
            AddDoubtful(fields.Where(field => !restored.Contains(ObjectState.MemberNameOf(field))));

            // Native AOT hides private fields from reflection, so the properties that show such fields are compared too.
            var unrestored = contract.Properties.Where(static member => !IsRestored(member) && ShowsState(member));
            var properties = unrestored.Concat(contract.Properties.Where(member => ChangesIfOmitted(member, contract)));
            _doubtfulMembers.InsertRange(0, properties.Select(static member => (MemberNameOf(member), member.Get!)));
        }
        else
        {
            // A collection that is declared as an interface promises only its elements.
            _needsExactType = !type.IsAbstract && !type.IsArray;
            _isStack = IsStack(type);
            _isKnownToBeReadable = ReadsEmptyCollection(contract);
            AddDoubtful(fields.Where(static field => !IsOfDotNet(field.DeclaringType!)));
        }
    }

    /// <summary>The name of a type as C# writes it, without namespaces.</summary>
    public static string NameOf(Type type) => type.IsConstructedGenericType
        ? $"{type.Name.Split('`')[0]}<{string.Join(", ", type.GenericTypeArguments.Select(NameOf))}>"
        : type.Name;

    /// <summary>Deserializes JSON that was just written. Throws <see cref="NotSupportedException"/> if that fails.</summary>
    public static object? ReadBack(byte[] json, JsonTypeInfo contract)
    {
        try
        {
            return JsonSerializer.Deserialize(json, contract);
        }
        catch (Exception failure) when (failure is NotSupportedException or InvalidOperationException or JsonException)
        {
            throw new NotSupportedException($"The type {NameOf(contract.Type)} could not be read again: {failure.Message}", failure);
        }
    }

    /// <summary>Throws <see cref="NotSupportedException"/> if a value that is about to be serialized would not come back.</summary>
    public void ThrowIfLossy(object value)
    {
        if (_needsExactType && value.GetType() != _contract.Type)
        {
            throw DerivedTypeLoss(value.GetType());
        }

        if (_isStack)
        {
            throw new NotSupportedException($"A {NameOf(_contract.Type)} would come back in reverse order. Use a list.");
        }

        if (!_isKnownToBeReadable || _doubtfulMembers.Count > 0)
        {
            CompareWithCopy(value);
        }
    }

    private static bool IsOfDotNet(Type type) => type.Namespace?.Split('.') is ["System", ..];

    private static string MemberNameOf(JsonPropertyInfo member) => (member.AttributeProvider as MemberInfo)?.Name ?? member.Name;

    private static bool IsRestored(JsonPropertyInfo member) =>
        member.Get is not null && (member.Set is not null || member.AssociatedParameter is not null);

    // False for a property that seems to be computed. Such a property may differ in each call, for example with the time.
    private static bool ShowsState(JsonPropertyInfo member)
    {
        if (member.Get is null || member.AttributeProvider is not PropertyInfo property || ObjectState.IsIgnored(property))
        {
            return false;
        }

        var hasStorage = property.SetMethod is not null || property.GetMethod?.IsDefined(typeof(CompilerGeneratedAttribute)) == true;
        var isCollection = member.PropertyType != typeof(string) && member.PropertyType.IsAssignableTo(typeof(IEnumerable));
        return hasStorage || (isCollection && !RuntimeFeature.IsDynamicCodeSupported);
    }

    // A member that is left out when it is null or zero comes back with its initial value, which may be another one.
    private static bool ChangesIfOmitted(JsonPropertyInfo member, JsonTypeInfo contract)
    {
        var mayBeOmitted = member.ShouldSerialize is not null || contract.Options.DefaultIgnoreCondition != JsonIgnoreCondition.Never;
        if (!mayBeOmitted || !IsRestored(member) || ObjectState.IsIgnored(member.AttributeProvider as MemberInfo))
        {
            return false;
        }

        try
        {
            var initial = member.Get!(JsonSerializer.Deserialize("{}"u8, contract)!);
            var isPlainZero = initial is false or 0 or 0L or 0.0 or 0m && initial.GetType() == member.PropertyType;
            return initial is not null && !isPlainZero;
        }
        catch (Exception)
        {
            return true; // The type has required members, or its constructor rejects missing ones.
        }
    }

    private static bool HasUsableConstructor(JsonTypeInfo contract) =>
        contract.CreateObject is not null
        || (contract.ConstructorAttributeProvider is ConstructorInfo constructor && constructor.GetParameters().Length
            == contract.Properties.Count(static member => member.AssociatedParameter is { IsMemberInitializer: false }));

    private static bool ReadsEmptyCollection(JsonTypeInfo contract)
    {
        try
        {
            JsonSerializer.Deserialize(contract.Kind == JsonTypeInfoKind.Dictionary ? "{}"u8 : "[]"u8, contract);
            return true;
        }
        catch (Exception failure) when (failure is NotSupportedException or InvalidOperationException or JsonException)
        {
            return false;
        }
    }

    private static bool IsStack(Type? type) =>
        type is not null && (Stacks.Contains(type.IsGenericType ? type.GetGenericTypeDefinition() : type) || IsStack(type.BaseType));

    private void AddDoubtful(IEnumerable<FieldInfo> fields)
    {
        foreach (var field in fields)
        {
            _doubtfulMembers.Add((ObjectState.MemberNameOf(field), field.GetValue));
        }
    }

    private void CompareWithCopy(object value)
    {
        var copy = ReadBack(JsonSerializer.SerializeToUtf8Bytes(value, _contract), _contract)!;

        // A getter may fill a private cache. The value's getters have just run, so those of the copy must run too.
        JsonSerializer.SerializeToUtf8Bytes(copy, _contract);
        foreach (var (name, get) in _doubtfulMembers)
        {
            if (!ObjectState.AreEqual(get(value), get(copy)))
            {
                throw new NotSupportedException(
                    $"The member {NameOf(_contract.Type)}.{name} would not come back. Make it a public property with a setter or a "
                    + "constructor parameter, mark it with [JsonInclude], or set IncludeFields if it is a public field. "
                    + "If it need not be stored, mark it with [JsonIgnore].");
            }
        }
    }

    private NotSupportedException DerivedTypeLoss(Type actual)
    {
        var declared = NameOf(_contract.Type);
        var added = ObjectState.FieldsOf(actual).Where(field => !field.DeclaringType!.IsAssignableFrom(_contract.Type));
        var members = string.Join(", ", added.Select(ObjectState.MemberNameOf));
        var loss = members is "" ? "its type" : $"its type and its members {members}";
        return new NotSupportedException(
            $"A value of the type {NameOf(actual)} is declared as {declared}, so it would lose {loss}. Declare its real type, "
            + $"or mark {declared} with [JsonDerivedType(typeof({NameOf(actual)}), \"{actual.Name}\")].");
    }
}
