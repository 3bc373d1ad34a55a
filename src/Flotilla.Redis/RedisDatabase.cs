using System.Buffers;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Topology;

namespace Flotilla.Redis;

/// <summary>
/// A Redis database other than the sharded one: the records whose keys begin with <c>{redis:NAME}</c>. That is a hash tag, so they share a
/// slot. Immutable.
/// </summary>
public sealed class RedisDatabase
{
    /// <summary><c>SELECT</c> takes the numbers below this one.</summary>
    public const int Numbers = 16;

    /// <summary>What a name must be, for messages.</summary>
    public const string NameRule = "1 to 64 letters, digits, '.', '_' or '-', and not 0";

    private const int LongestName = 64;

    private static readonly SearchValues<byte> NameBytes =
        SearchValues.Create("-.0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz"u8);

    private RedisDatabase(string name, byte[] prefix) => (Name, Prefix, Slot) = (name, prefix, Slot.Of(prefix));

    /// <summary>What the prefixes of all databases begin with.</summary>
    public static ReadOnlySpan<byte> Mark => "{redis:"u8;

    /// <summary>The database's name, which may be a number.</summary>
    public string Name { get; }

    /// <summary>What the keys of its records begin with.</summary>
    public ReadOnlyMemory<byte> Prefix { get; }

    /// <summary>The slot of its records.</summary>
    public Slot Slot { get; }

    /// <summary>The database of a name; null if that breaks the <see cref="NameRule"/>.</summary>
    public static RedisDatabase? Named(string name) =>
        Encoding.UTF8.GetBytes($"{{redis:{name}}}") is var prefix && PrefixLength(prefix) == prefix.Length ? new(name, prefix) : null;

    /// <summary>The length of a database's prefix in the key of a record; 0 if it has none.</summary>
    public static int PrefixLength(ReadOnlySpan<byte> key) =>
        key.StartsWith(Mark) && key[Mark.Length..] is var rest && rest.IndexOfAnyExcept(NameBytes) is > 0 and <= LongestName and var end
        && rest[end] == '}' && !rest.StartsWith("0}"u8)
            ? Mark.Length + end + 1
            : 0;

    /// <summary>The number under which clients select the database with a prefix. A named one takes the place of database 0.</summary>
    public static long NumberOf(ReadOnlySpan<byte> prefix) =>
        !prefix.IsEmpty && IntegerText.TryParse(prefix[Mark.Length..^1], out var number) && number is > 0 and < Numbers
            ? number
            : 0;

    /// <summary>The first key behind all that have a database's prefix: '~' follows '}'.</summary>
    public static byte[] Behind(ReadOnlySpan<byte> prefix) => [.. prefix[..^1], (byte)'~'];

    /// <summary>
    /// Where a scan of some slots continues: at this key, or after the database or the pages that belong to another slot.
    /// </summary>
    internal static byte[]? SkipOther(byte[]? key, SlotSet slots) =>
        PrefixLength(key) + HiddenKeys.PrefixLength(key) is > 0 and var length && !slots.Contains(Slot.Of(key))
            ? Behind(key.AsSpan(0, length))
            : key;

    /// <summary>The key of the record that a client's key names behind a prefix.</summary>
    public static ReadOnlyMemory<byte> KeyOf(ReadOnlyMemory<byte> prefix, ReadOnlyMemory<byte> key) =>
        prefix.IsEmpty ? key : (byte[])[.. prefix.Span, .. key.Span];
}
