using Flotilla.Data;
using Flotilla.Topology;

namespace Flotilla.Redis;

/// <summary>What a hidden record is. The numbers are on disk, so they are append-only.</summary>
public enum HiddenKind : byte
{
    /// <summary>A page of a large collection.</summary>
    Page = 0,

    /// <summary>Pages that wait to be removed: <see cref="Garbage"/>.</summary>
    Garbage = 1,

    /// <summary>The scripts that clients have loaded.</summary>
    Scripts = 2,

    /// <summary>The next expiry among the fields of a hash: <see cref="Hashes.FieldTimer"/>.</summary>
    Timer = 3,
}

/// <summary>
/// Builds the keys of hidden records: internal records, such as the pages of large collections, that clients can neither see nor name
/// (<see cref="HiddenRange"/>). Each key has a Redis hash tag, which assigns it to a slot. So a hidden record moves with that slot, and is
/// part of snapshots and backups like any other record.
/// </summary>
/// <remarks><code>key = mark:16 × u8   kind:u8   '{' tag '}'   name</code></remarks>
public static class HiddenKeys
{
    /// <summary>The error for a client that names a hidden key.</summary>
    public const string Refusal = "a key must not begin with the 16 bytes that mark the store's own records";

    private static readonly ushort[] Tags = FindTags();

    /// <summary>The offset of the tag in a hidden key, after the mark and the kind.</summary>
    internal static int TagAt => HiddenRange.Mark.Length + 1;

    /// <summary>Builds a hidden key, or a prefix of hidden keys.</summary>
    public static byte[] Of(HiddenKind kind, ReadOnlySpan<byte> tagAndName) => [.. HiddenRange.Mark, (byte)kind, .. tagAndName];

    /// <summary>Whether a key is a hidden one of this kind.</summary>
    public static bool Is(HiddenKind kind, ReadOnlySpan<byte> key) =>
        HiddenRange.Contains(key) && key[HiddenRange.Mark.Length..].StartsWith((byte)kind);

    /// <summary>A hidden key from its tag on.</summary>
    public static ReadOnlySpan<byte> TagAndNameOf(ReadOnlySpan<byte> key) => key[Math.Min(key.Length, TagAt)..];

    /// <summary>
    /// A short hash tag, with its braces, for the slot of a key. In a database the tag is the database's prefix, so that hidden records
    /// count towards the database's size.
    /// </summary>
    public static byte[] TagOf(ReadOnlySpan<byte> key) =>
        RedisDatabase.PrefixLength(key) is > 0 and var length ? key[..length].ToArray() : TagOf(Slot.Of(key));

    /// <summary>A two-byte hash tag, with its braces, that hashes to the given slot.</summary>
    public static byte[] TagOf(Slot slot) => [(byte)'{', (byte)(Tags[slot.Value] >> 8), (byte)Tags[slot.Value], (byte)'}'];

    /// <summary>Writes the bytes of a hidden key that come before its tag.</summary>
    internal static void WriteKind(Span<byte> key, HiddenKind kind)
    {
        HiddenRange.Mark.CopyTo(key);
        key[HiddenRange.Mark.Length] = (byte)kind;
    }

    /// <summary>The length of a hidden key up to the end of its tag; 0 for other keys.</summary>
    internal static int PrefixLength(ReadOnlySpan<byte> key)
    {
        var hasTag = HiddenRange.Contains(key) && TagAndNameOf(key) is [(byte)'{', not (byte)'}', ..];
        return hasTag ? key.IndexOf((byte)'}') + 1 : 0;
    }

    /// <summary>
    /// Finds a two-byte tag for each slot. Four such tags hash to each slot, and any one without a closing brace will do.
    /// </summary>
    private static ushort[] FindTags()
    {
        var tags = new ushort[Slot.Count];
        for (var pair = 0; pair <= ushort.MaxValue; pair++)
        {
            ReadOnlySpan<byte> tag = [(byte)(pair >> 8), (byte)pair];
            if (!tag.Contains((byte)'}'))
            {
                tags[Slot.Of(tag).Value] = (ushort)pair;
            }
        }

        return tags;
    }
}
