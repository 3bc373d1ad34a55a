using System.Text.Json;

namespace Flotilla.Cli.Load;

/// <summary>Keeps track of the members of a record's JSON object, so that the user learns which information is not stored.</summary>
internal sealed class JsonMembers
{
    private readonly List<string> _unread = [];

    /// <summary>The members that hold information, and that nobody has read.</summary>
    public IReadOnlyList<string> Unread => _unread;

    /// <summary>Lists the members of an object.</summary>
    /// <exception cref="FormatException">The object has a member twice, so one of the two would be lost.</exception>
    public static JsonMembers Of(JsonElement root)
    {
        var members = new JsonMembers();
        var names = new HashSet<string>(StringComparer.Ordinal);
        foreach (var member in root.EnumerateObject())
        {
            var name = member.Name;
            if (!names.Add(name))
            {
                throw new FormatException($"it has the member \"{Lifetime.Shown(name)}\" twice; each record needs an object of its own");
            }

            if (!IsEmpty(member.Value))
            {
                members._unread.Add(name);
            }
        }

        return members;
    }

    /// <summary>Notes members that are stored, or that only the exporting system needs, such as its version numbers.</summary>
    public void MarkRead(params ReadOnlySpan<string> names)
    {
        foreach (var name in names)
        {
            _ = _unread.Remove(name);
        }
    }

    /// <summary>Whether a value is what exports write for a field that is not set.</summary>
    private static bool IsEmpty(JsonElement value) => value.ValueKind switch
    {
        JsonValueKind.String => value.ValueEquals(""u8),
        JsonValueKind.Number => value.TryGetInt32(out var number) && number == 0,
        JsonValueKind.Array => value.GetArrayLength() == 0,
        JsonValueKind.Object => value.GetPropertyCount() == 0,
        JsonValueKind.True => false,
        _ => true,
    };
}
