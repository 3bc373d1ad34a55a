namespace Flotilla.Shards.Scripting;

/// <summary>
/// What a user may read and write. It travels with scripts, because only the leader learns their keys. No bytes allow everything.
/// </summary>
/// <remarks><code>rights = count:varint   count × (mayWrite:varint  prefix:bytes)</code></remarks>
public static class ScriptRights
{
    /// <summary>Rights for the keys with these prefixes, and for no others.</summary>
    public static byte[] Of(IReadOnlyList<(bool MayWrite, byte[] Prefix)> rights)
    {
        var writer = new EncodedWriter(64);
        writer.Varint((uint)rights.Count);
        foreach (var (mayWrite, prefix) in rights)
        {
            writer.Varint(mayWrite ? 1u : 0);
            writer.Bytes(prefix);
        }

        return writer.ToArray();
    }

    /// <summary>Whether all keys that begin with a prefix may be read, or also written.</summary>
    internal static bool Allow(ReadOnlyMemory<byte> rights, bool isWrite, ReadOnlySpan<byte> prefix)
    {
        var reader = new EncodedReader<MalformedPayloadException>(rights);
        for (var left = rights.IsEmpty ? 0 : reader.Int32(0, rights.Length); left > 0; left--)
        {
            var mayWrite = reader.Int32(0, 1) == 1;
            if (prefix.StartsWith(reader.Bytes().Span) && (mayWrite || !isWrite))
            {
                return true;
            }
        }

        return rights.IsEmpty;
    }
}
