using Flotilla.Redis.Collections;

namespace Flotilla.Redis;

/// <summary>What the value of a record is. The numbers are on disk, so they are append-only.</summary>
public enum RecordType : byte
{
    /// <summary>Bytes of a client.</summary>
    String = 0,

    /// <summary>Fields with values: a <see cref="HashValue"/>, or a <see cref="Root"/> like the collection types.</summary>
    Hash = 1,

    /// <summary>Items in the order that clients give them.</summary>
    List = 2,

    /// <summary>Distinct members.</summary>
    Set = 3,

    /// <summary>Distinct members with scores.</summary>
    SortedSet = 4,

    /// <summary>Entries with rising ids, and the groups that consume them.</summary>
    Stream = 5,
}

/// <summary>Tells the types of values apart.</summary>
/// <remarks>
/// A value that is no string begins with <see cref="Mark"/> and the type's number. Only a Redis command makes such
/// values. Other commands may only copy them, as a restore does: see <see cref="RefusalOf"/>.
/// </remarks>
public static class RecordTypes
{
    /// <summary>
    /// The number that is stored for a hash while some of its fields have a TTL. Releases that do not know such hashes then refuse them,
    /// and do not mistake the expiry times for fields.
    /// </summary>
    internal const byte ExpiringHash = 6;

    /// <summary>
    /// The name of a field that a hash has while several transactions build it. The shard removes no expired fields from such a hash,
    /// because that would change the version which the next transaction expects.
    /// </summary>
    public static ReadOnlyMemory<byte> UnfinishedHashField { get; } = (byte[])[.. Mark, .. "unfinished"u8];

    /// <summary>16 random bytes, with which no string begins.</summary>
    internal static ReadOnlySpan<byte> Mark =>
        [0xFD, 0x5D, 0xF8, 0x0C, 0xB4, 0x73, 0x35, 0x92, 0xA7, 0x1E, 0x0B, 0xB9, 0x17, 0x51, 0x67, 0x57];

    /// <summary>
    /// Checks a value that is written by something other than a Redis command. It must be a string or a well-formed hash. Returns the
    /// error, or null if the value is allowed.
    /// </summary>
    public static string? RefusalOf(ReadOnlyMemory<byte> value) =>
        HashValue.IsSound(value) ? null : "a value must not begin with the 16 bytes that mark a hash, unless it is a copy of one";

    /// <summary>The name that Redis has for a type.</summary>
    public static string NameOf(RecordType type) => type switch
    {
        RecordType.String => "string",
        RecordType.Hash => "hash",
        RecordType.List => "list",
        RecordType.Set => "set",
        RecordType.SortedSet => "zset",
        RecordType.Stream => "stream",
        _ => "unknown",
    };

    /// <summary>The type of a value. A type of a later release has no name here.</summary>
    public static RecordType Of(ReadOnlySpan<byte> value)
    {
        if (!value.StartsWith(Mark))
        {
            return RecordType.String;
        }

        // A marked value without a valid type must not pass for a string.
        return value[Mark.Length..] switch
        {
            [] or [0, ..] => (RecordType)byte.MaxValue,
            [ExpiringHash, ..] => RecordType.Hash,
            [var type, ..] => (RecordType)type,
        };
    }

    /// <summary>Whether a value is a hash in which some fields have a TTL. The first 17 bytes of the value suffice.</summary>
    public static bool HasExpiringFields(ReadOnlySpan<byte> value) =>
        value.Length > Mark.Length && value[Mark.Length] == ExpiringHash && value.StartsWith(Mark);
}
