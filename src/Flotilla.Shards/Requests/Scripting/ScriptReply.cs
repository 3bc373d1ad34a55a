using Flotilla.Primitives;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>The keys that a script has used, as far as its <c>KEYS</c> don't tell. They have no prefix of a database.</summary>
/// <param name="UndeclaredReads">The keys that the script has read without declaring them.</param>
/// <param name="Writes">The keys that the script may have written.</param>
public sealed record ScriptKeys(
    IReadOnlyCollection<ReadOnlyMemory<byte>> UndeclaredReads, IReadOnlyCollection<ReadOnlyMemory<byte>> Writes);

/// <summary>The reply of a script. If the batch has asked for them, it is preceded by the <see cref="ScriptKeys"/>.</summary>
/// <remarks>
/// <code>
/// reply = [1:u8  undeclaredReads:keys  writes:keys]   RESP3
/// keys  = count:varint   count × key:bytes
/// </code>
/// </remarks>
public static class ScriptReply
{
    // No RESP3 reply begins with this byte.
    private const byte KeysTag = 1;

    /// <summary>Takes the keys. Null if the leader has not reported them.</summary>
    public static ScriptKeys? TakeKeys(ref ReadOnlyMemory<byte> reply)
    {
        if (reply.Span[0] != KeysTag)
        {
            return null;
        }

        var reader = new EncodedReader<MalformedPayloadException>(reply[1..]);
        var undeclaredReads = ReadKeys(ref reader);
        var writes = ReadKeys(ref reader);
        reply = reply[^reader.Remaining..];
        return new ScriptKeys(undeclaredReads, writes);
    }

    internal static void AddKeys(EncodedWriter reply, ScriptKeys keys)
    {
        reply.Varint(KeysTag);
        WriteKeys(reply, keys.UndeclaredReads);
        WriteKeys(reply, keys.Writes);
    }

    private static void WriteKeys(EncodedWriter reply, IReadOnlyCollection<ReadOnlyMemory<byte>> keys)
    {
        reply.Varint((uint)keys.Count);
        foreach (var key in keys)
        {
            reply.Bytes(key.Span);
        }
    }

    private static ReadOnlyMemory<byte>[] ReadKeys(ref EncodedReader<MalformedPayloadException> reader)
    {
        var keys = new ReadOnlyMemory<byte>[reader.Int32(0, reader.Remaining)];
        for (var i = 0; i < keys.Length; i++)
        {
            keys[i] = reader.Bytes();
        }

        return keys;
    }
}
