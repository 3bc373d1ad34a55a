using Flotilla.Data;

namespace Flotilla.Redis;

/// <summary>
/// Reserved pub/sub channel names, under which nodes forward keyspace notifications and messages of sharded channels. They have the prefix
/// of hidden keys, so no client can use them.
/// </summary>
public static class ChannelNames
{
    private static readonly byte[] ShardedMark = [.. HiddenRange.Mark, (byte)'s'];

    /// <summary>The channel whose messages are lists of keyspace notifications.</summary>
    public static ReadOnlyMemory<byte> Notifications { get; } = (byte[])[.. HiddenRange.Mark, (byte)'n'];

    /// <summary>The beginning of a name that holds the channel of a script's or transaction's message, and its place in a log.</summary>
    public static ReadOnlyMemory<byte> LoggedMark { get; } = (byte[])[.. HiddenRange.Mark, (byte)'l'];

    /// <summary>Whether a channel name is reserved.</summary>
    public static bool IsReserved(ReadOnlySpan<byte> name) => HiddenRange.Contains(name);

    /// <summary>
    /// The internal name of a sharded channel (<c>SPUBLISH</c>). A prefix separates it from the <c>PUBLISH</c> channel of the same name.
    /// </summary>
    public static byte[] OfSharded(ReadOnlySpan<byte> channel) => [.. ShardedMark, .. channel];

    /// <summary>Whether a name is that of a sharded channel.</summary>
    public static bool IsSharded(ReadOnlySpan<byte> name) => name.StartsWith(ShardedMark);

    /// <summary>Converts an internal channel name back to the name that clients use.</summary>
    public static ReadOnlyMemory<byte> Shown(ReadOnlyMemory<byte> name) => IsSharded(name.Span) ? name[ShardedMark.Length..] : name;
}
