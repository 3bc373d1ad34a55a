using System.Collections;
using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json.Serialization;

namespace Flotilla.Client;

/// <summary>Finds and compares the fields that hold the state of an object, for <see cref="JsonLossCheck"/>. Thread-safe.</summary>
internal static class ObjectState
{
    private const BindingFlags OwnMembers =
        BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    private static readonly ConcurrentDictionary<Type, FieldInfo[]> Fields = [];

    /// <summary>The instance fields of a type and its base types, except for events, locks and members with <c>[JsonIgnore]</c>.</summary>
    public static FieldInfo[] FieldsOf(Type type) => Fields.GetOrAdd(type, FindFields);

    /// <summary>
    /// The name of the member for which a field stands. The compiler names a field like <c>&lt;Total&gt;k__BackingField</c>, and a
    /// programmer like <c>_total</c> or <c>m_total</c>.
    /// </summary>
    public static string MemberNameOf(FieldInfo field) => field.Name switch
    {
        ['<', .. var rest] => rest.Split('>')[0],
        ['m', '_', .. var rest] => rest,
        var name => name.TrimStart('_'),
    };

    /// <summary>Whether the application has excluded a member from its JSON, whatever value the member has.</summary>
    public static bool IsIgnored(MemberInfo? member) => member?.GetCustomAttribute<JsonIgnoreAttribute>()?.Condition
        is JsonIgnoreCondition.Always or JsonIgnoreCondition.WhenWriting or JsonIgnoreCondition.WhenReading;

    /// <summary>Whether two values have the same elements, or else the same state in their fields.</summary>
    public static bool AreEqual(object? left, object? right) => AreEqual(left, right, new(ReferenceEqualityComparer.Instance));

    private static bool AreEqual(object? left, object? right, HashSet<object> visited)
    {
        if (Equals(left, right))
        {
            return true;
        }

        if (left is null or string || right is null || left.GetType().IsPrimitive || left is Enum or decimal)
        {
            return false;
        }

        if (!visited.Add(left))
        {
            return true; // The object refers to itself, and its comparison is under way.
        }

        if (left is IEnumerable leftItems && right is IEnumerable rightItems)
        {
            List<object?> lefts = [.. leftItems.Cast<object?>()];
            List<object?> rights = [.. rightItems.Cast<object?>()];
            return lefts.Count == rights.Count && lefts.Zip(rights).All(pair => AreEqual(pair.First, pair.Second, visited));
        }

        // If Native AOT hides the fields of a struct, the result of Equals stands.
        var fields = FieldsOf(left.GetType());
        return left.GetType() == right.GetType() && (fields.Length > 0 || left is not ValueType)
            && fields.All(field => AreEqual(field.GetValue(left), field.GetValue(right), visited));
    }

    [UnconditionalSuppressMessage("Trimming", "IL2070", Justification = "A member that was trimmed is only left out of the check.")]
    private static FieldInfo[] FindFields(Type type)
    {
        var ignored = type.GetProperties(OwnMembers).Where(IsIgnored).Select(static property => property.Name)
            .ToHashSet(StringComparer.OrdinalIgnoreCase);
        FieldInfo[] inherited = type.BaseType is { } baseType ? FieldsOf(baseType) : [];
        return [.. type.GetFields(OwnMembers).Where(HoldsData).Concat(inherited).Where(field => !ignored.Contains(MemberNameOf(field)))];
    }

    private static bool HoldsData(FieldInfo field) =>
        !IsIgnored(field) && field.FieldType != typeof(Lock) && !field.FieldType.IsAssignableTo(typeof(Delegate));
}
