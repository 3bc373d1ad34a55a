using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json.Serialization.Metadata;

namespace Flotilla.Client;

/// <summary>
/// Gives a deserialized dictionary or set the comparer of the member's initial value. JSON holds only the elements, so a member that
/// ignores case would otherwise come back case-sensitive.
/// </summary>
[RequiresUnreferencedCode(FlotillaJson.NeedsReflection), RequiresDynamicCode(FlotillaJson.NeedsReflection)]
internal static class InitialComparers
{
    private static readonly Type[] Interfaces =
        [typeof(IDictionary<,>), typeof(IReadOnlyDictionary<,>), typeof(ISet<>), typeof(IReadOnlySet<>)];

    /// <summary>Changes the setters of a contract.</summary>
    public static void Keep(JsonTypeInfo type)
    {
        foreach (var member in type.Properties)
        {
            if (member is { Get: { } get, Set: { } set, AssociatedParameter: null } && IsPlain(member) && HasComparer(member.PropertyType))
            {
                member.Set = (owner, restored) => set(owner, WithComparerOf(get(owner), restored));
            }
        }
    }

    // A getter of the application may not expect a call before the object is complete.
    private static bool IsPlain(JsonPropertyInfo member) =>
        member.AttributeProvider is not PropertyInfo property || property.GetMethod?.IsDefined(typeof(CompilerGeneratedAttribute)) == true;

    private static bool HasComparer(Type type) =>
        type.GetInterfaces().Append(type).Any(static one => one.IsGenericType && Interfaces.Contains(one.GetGenericTypeDefinition()));

    // Creates a new collection, because other objects may share the initial one.
    private static object? WithComparerOf(object? initial, object? restored)
    {
        if (restored is null
            || initial?.GetType() is not { Namespace: "System.Collections.Generic" or "System.Collections.Concurrent" } type
            || type.GetProperty("Comparer") is not { } property)
        {
            return restored;
        }

        var comparer = property.GetValue(initial);
        if (type == restored.GetType() && Equals(comparer, property.GetValue(restored)))
        {
            return restored;
        }

        try
        {
            return Activator.CreateInstance(type, restored, comparer);
        }
        catch (TargetInvocationException)
        {
            return restored; // Two keys are equal for this comparer, so the writer had another one.
        }
    }
}
