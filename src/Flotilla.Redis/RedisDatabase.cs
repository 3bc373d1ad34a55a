using System.Buffers;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Topology;

namespace Flotilla.Redis;

/// <summary>
/// A Redis database whose keys all lie in one slot, so that any commands can combine them. It consists of the records whose keys begin with
/// <c>{redis:NAME}</c>. That prefix is a hash tag, and the database's clients do not see it. The default key space, which is spread over
/// all shards, has no prefix and no instance of this class. Immutable.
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
    public static RedisDatabase? Named(string name)
    {
        var prefix = Encoding.UTF8.GetBytes($"{{redis:{name}}}");
        var isValid = PrefixLength(prefix) == prefix.Length;
        return isValid ? new RedisDatabase(name, prefix) : null;
    }

    /// <summary>The length of a database's prefix in the key of a record; 0 if it has none.</summary>
    public static int PrefixLength(ReadOnlySpan<byte> key)
    {
        if (!key.StartsWith(Mark))
        {
            return 0;
        }

        var afterMark = key[Mark.Length..];
        var nameLength = afterMark.IndexOfAnyExcept(NameBytes);
        var isValid = nameLength is > 0 and <= LongestName && afterMark[nameLength] == '}' && !afterMark.StartsWith("0}"u8);
        return isValid ? Mark.Length + nameLength + 1 : 0;
    }

    /// <summary>Why a client of the sharded database must not use a key, without an error code; null if it may.</summary>
    public static string? RefusalOf(ReadOnlySpan<byte> key)
    {
        var length = PrefixLength(key);
        if (length == 0)
        {
            return null;
        }

        var name = Encoding.ASCII.GetString(key[Mark.Length..(length - 1)]);
        return $"a key of database 0 must not begin with {{redis:{name}}}, which is the prefix of another database. "
            + $"To use that database, run SELECT {name}, and leave the prefix out";
    }

    /// <summary>The number under which clients select the database with a prefix. A named one takes the place of database 0.</summary>
    public static long NumberOf(ReadOnlySpan<byte> prefix)
    {
        if (prefix.IsEmpty)
        {
            return 0;
        }

        var name = prefix[Mark.Length..^1]; // Without the closing brace.
        return IntegerText.TryParse(name, out var number) && number is > 0 and < Numbers ? number : 0;
    }

    /// <summary>The first key after all keys with a prefix. The prefix's closing '}' is replaced with the next character, '~'.</summary>
    public static byte[] Behind(ReadOnlySpan<byte> prefix) => [.. prefix[..^1], (byte)'~'];

    /// <summary>
    /// Lets a scan of some slots skip keys of other slots. If the key belongs to a database, or is a hidden key, of another slot, returns
    /// the first key after all keys with that hash tag. Otherwise returns the key itself.
    /// </summary>
    internal static byte[]? SkipOther(byte[]? key, SlotSet slots)
    {
        var taggedPrefixLength = PrefixLength(key) + HiddenKeys.PrefixLength(key); // At most one of them is not 0.
        return taggedPrefixLength > 0 && !slots.Contains(Slot.Of(key)) ? Behind(key.AsSpan(0, taggedPrefixLength)) : key;
    }

    /// <summary>The key of the record that a client's key names behind a prefix.</summary>
    public static ReadOnlyMemory<byte> KeyOf(ReadOnlyMemory<byte> prefix, ReadOnlyMemory<byte> key) =>
        prefix.IsEmpty ? key : (byte[])[.. prefix.Span, .. key.Span];
}
