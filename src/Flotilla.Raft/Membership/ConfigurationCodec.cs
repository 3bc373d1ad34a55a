using System.Buffers.Binary;
using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Raft.Membership;

/// <summary>
/// Encodes a configuration: the payload of a <see cref="EntryKind.Configuration"/> entry, and a part of snapshots. The bytes are
/// on disk and on the wire, so the format is versioned and append-only.
/// </summary>
/// <remarks>
/// <code>
/// configuration = format:u8 (1, 2, 3)  [level:u8 (2 or more), from format 2 on]  [confirmed:u64, in format 3]
///                 count:u8  count × member, ordered by id   count:u8  count × removed, by age
/// removed       = incarnation:u64  id:text (not empty)
/// member        = role:u8  incarnation:u64 little-endian  id:text (not empty)  address:text
/// role          = suffrage, + 128 if marked (from level 8 on), + 64 if moving, + 32 if drained (both from level 9 on)
/// text          = length:u8  length × u8, UTF-8
/// </code>
/// Configurations at the first format level are written in format 1, which every release reads. Only a recovery's first entry
/// needs format 3.
/// </remarks>
public static class ConfigurationCodec
{
    private const byte FirstFormat = 1;
    private const byte FormatWithLevel = 2;
    private const byte FormatOfRecovery = 3;
    private const byte Marked = 0x80;
    private const byte Moving = 0x40;
    private const byte Drained = 0x20;

    /// <summary>The longest id or address, in bytes of UTF-8.</summary>
    public const int MaxTextBytes = byte.MaxValue;

    private static readonly UTF8Encoding Utf8 = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <summary>The bytes of a configuration.</summary>
    /// <exception cref="ArgumentException">An id or address is longer than <see cref="MaxTextBytes"/>.</exception>
    public static byte[] Encode(Configuration configuration)
    {
        ArgumentNullException.ThrowIfNull(configuration);
        var bytes = new List<byte>();
        if (configuration.Confirmed is { } confirmed)
        {
            bytes.AddRange([FormatOfRecovery, (byte)configuration.Level]);
            AddNumber(bytes, confirmed.Value);
        }
        else if (configuration.Level == FormatLevel.First)
        {
            bytes.Add(FirstFormat);
        }
        else
        {
            bytes.AddRange([FormatWithLevel, (byte)configuration.Level]);
        }

        bytes.Add((byte)configuration.Members.Count);
        foreach (var member in configuration.Members)
        {
            var flags = (member.IsMarked ? Marked : 0) | (member.IsMoving ? Moving : 0) | (member.IsDrained ? Drained : 0);
            bytes.Add((byte)((byte)member.Suffrage | flags));
            AddNumber(bytes, member.Incarnation.Value);
            AddText(bytes, member.Id.Value);
            AddText(bytes, member.Address);
        }

        bytes.Add((byte)configuration.Removed.Count);
        foreach (var gone in configuration.Removed)
        {
            AddNumber(bytes, gone.Incarnation.Value);
            AddText(bytes, gone.Id.Value);
        }

        return [.. bytes];
    }

    /// <summary>The configuration that <see cref="Encode"/> wrote; null for any other bytes.</summary>
    public static Configuration? Decode(ReadOnlySpan<byte> bytes)
    {
        if (!TryTakeHead(ref bytes, out var level, out var confirmed) || bytes.IsEmpty)
        {
            return null;
        }

        var members = new Member[bytes[0]];
        bytes = bytes[1..];
        for (var i = 0; i < members.Length; i++)
        {
            if (!TryTakeMember(ref bytes, level, out members[i]))
            {
                return null;
            }

            var isInOrder = i == 0 || members[i].Id.CompareTo(members[i - 1].Id) > 0;
            if (!isInOrder)
            {
                return null;
            }
        }

        if (bytes.IsEmpty || bytes[0] > Configuration.MaxRemoved)
        {
            return null;
        }

        var removed = new RemovedMember[bytes[0]];
        bytes = bytes[1..];
        for (var i = 0; i < removed.Length; i++)
        {
            if (!TryTakeNumber(ref bytes, out var incarnation) || !TryTakeText(ref bytes, out var id) || id.Length == 0)
            {
                return null;
            }

            removed[i] = new RemovedMember(new NodeId(id), new Incarnation(incarnation));
        }

        try
        {
            return bytes.IsEmpty ? new Configuration(members, removed, level) { Confirmed = confirmed } : null;
        }
        catch (ArgumentException)
        {
            return null;
        }
    }

    private static bool TryTakeMember(ref ReadOnlySpan<byte> from, int level, out Member member)
    {
        member = default;
        if (from.IsEmpty)
        {
            return false;
        }

        // A flag that this level does not know stays in the suffrage, and so makes it invalid.
        var role = from[0];
        var flags = role & FlagsOf(level);
        var suffrage = (Suffrage)(role - flags);
        from = from[1..];
        if (suffrage > Suffrage.Outgoing || !TryTakeNumber(ref from, out var incarnation))
        {
            return false;
        }

        if (!TryTakeText(ref from, out var id) || id.Length == 0 || !TryTakeText(ref from, out var address))
        {
            return false;
        }

        member = new Member(new NodeId(id), suffrage, new Incarnation(incarnation), address)
        {
            IsMarked = (flags & Marked) != 0,
            IsMoving = (flags & Moving) != 0,
            IsDrained = (flags & Drained) != 0,
        };
        return true;
    }

    /// <summary>The flags that a member's role byte may have at a format level.</summary>
    private static int FlagsOf(int level) =>
        (level >= ReplayRule.Checksums ? Marked : 0) | (level >= ReplayRule.Placement ? Moving | Drained : 0);

    private static bool TryTakeHead(ref ReadOnlySpan<byte> from, out int level, out LogIndex? confirmed)
    {
        (level, confirmed) = (FormatLevel.First, null);
        switch (from)
        {
            case [FirstFormat, ..]:
                from = from[1..];
                return true;
            case [FormatWithLevel, > FormatLevel.First, ..]:
                level = from[1];
                from = from[2..];
                return true;
            case [FormatOfRecovery, >= ReplayRule.Recovery, ..]:
                level = from[1];
                from = from[2..];
                var isWhole = TryTakeNumber(ref from, out var index);
                confirmed = new LogIndex(index);
                return isWhole;
            default:
                return false;
        }
    }

    private static void AddNumber(List<byte> to, ulong number)
    {
        Span<byte> bytes = stackalloc byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, number);
        to.AddRange(bytes);
    }

    private static bool TryTakeNumber(ref ReadOnlySpan<byte> from, out ulong number)
    {
        if (!BinaryPrimitives.TryReadUInt64LittleEndian(from, out number))
        {
            return false;
        }

        from = from[sizeof(ulong)..];
        return true;
    }

    private static void AddText(List<byte> to, string text)
    {
        var bytes = Utf8.GetBytes(text);
        if (bytes.Length > MaxTextBytes)
        {
            throw new ArgumentException($"\"{text}\" is longer than {MaxTextBytes} bytes.", nameof(text));
        }

        to.Add((byte)bytes.Length);
        to.AddRange(bytes);
    }

    private static bool TryTakeText(ref ReadOnlySpan<byte> from, out string text)
    {
        text = "";
        if (from.IsEmpty || from.Length < 1 + from[0])
        {
            return false;
        }

        try
        {
            text = Utf8.GetString(from.Slice(1, from[0]));
        }
        catch (DecoderFallbackException)
        {
            return false;
        }

        from = from[(1 + from[0])..];
        return true;
    }
}
