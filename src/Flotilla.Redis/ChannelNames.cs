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

    /// <summary>Whether a channel name is reserved.</summary>
    public static bool IsReserved(ReadOnlySpan<byte> name) => HiddenRange.Contains(name);

    /// <summary>The name for a channel of <c>SPUBLISH</c>, which has other subscribers than the same one of <c>PUBLISH</c>.</summary>
    public static byte[] OfSharded(ReadOnlySpan<byte> channel) => [.. ShardedMark, .. channel];

    /// <summary>Whether a name is that of a sharded channel.</summary>
    public static bool IsSharded(ReadOnlySpan<byte> name) => name.StartsWith(ShardedMark);

    /// <summary>A channel as clients know it.</summary>
    public static ReadOnlyMemory<byte> Shown(ReadOnlyMemory<byte> name) => IsSharded(name.Span) ? name[ShardedMark.Length..] : name;
}
