using Flotilla.Primitives;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>
/// The keys and channels that a user may access. The permissions are sent along with scripts, because only the leader learns which keys and
/// channels a script uses. An empty encoding allows everything.
/// </summary>
/// <remarks><code>permissions = count:varint   count × (use:varint  prefix:bytes)</code></remarks>
public static class ScriptPermissions
{
    private enum Use
    {
        Read = 0,
        Write = 1,
        Publish = 2,
    }

    /// <summary>Encodes permissions for exactly the keys and channels with these prefixes. Null stands for all channels.</summary>
    public static byte[] Of(IReadOnlyList<(bool MayWrite, byte[] Prefix)> keys, IReadOnlyList<ReadOnlyMemory<byte>>? channels = null)
    {
        channels ??= [ReadOnlyMemory<byte>.Empty]; // The empty prefix matches every channel.
        var writer = new EncodedWriter(64);
        writer.Varint((uint)(keys.Count + channels.Count));
        foreach (var (mayWrite, prefix) in keys)
        {
            writer.Varint((uint)(mayWrite ? Use.Write : Use.Read));
            writer.Bytes(prefix);
        }

        foreach (var prefix in channels)
        {
            writer.Varint((uint)Use.Publish);
            writer.Bytes(prefix.Span);
        }

        return writer.ToArray();
    }

    /// <summary>Whether all keys that begin with a prefix may be read, or also written.</summary>
    internal static bool Allow(ReadOnlyMemory<byte> permissions, bool isWrite, ReadOnlySpan<byte> prefix) =>
        Allow(permissions, isWrite ? Use.Write : Use.Read, prefix);

    /// <summary>Whether messages may be published on a channel.</summary>
    internal static bool AllowChannel(ReadOnlyMemory<byte> permissions, ReadOnlySpan<byte> channel) =>
        Allow(permissions, Use.Publish, channel);

    private static bool Allow(ReadOnlyMemory<byte> permissions, Use wanted, ReadOnlySpan<byte> name)
    {
        if (permissions.IsEmpty)
        {
            return true;
        }

        var reader = new EncodedReader<MalformedPayloadException>(permissions);
        var count = reader.Int32(0, permissions.Length);
        for (var i = 0; i < count; i++)
        {
            var granted = (Use)reader.Int32(0, (int)Use.Publish);
            var prefix = reader.Bytes();
            var coversUse = granted == wanted || (granted == Use.Write && wanted == Use.Read);
            if (coversUse && name.StartsWith(prefix.Span))
            {
                return true;
            }
        }

        return false;
    }
}
