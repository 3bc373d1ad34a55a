using Flotilla.Primitives;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>The keys that a script has used, as far as its <c>KEYS</c> don't tell. They have no prefix of a database.</summary>
/// <param name="UndeclaredReads">The keys that the script has read without declaring them.</param>
/// <param name="Writes">The keys that the script may have written.</param>
public sealed record ScriptKeys(
    IReadOnlyCollection<ReadOnlyMemory<byte>> UndeclaredReads, IReadOnlyCollection<ReadOnlyMemory<byte>> Writes);

/// <summary>
/// The reply of a script. Below <see cref="FormatLevel.LoggedMessages"/> it is preceded by the messages that the script has published, and
/// the client's node delivers them after the commit. If the batch has asked for them, it is preceded by the <see cref="ScriptKeys"/>.
/// </summary>
/// <remarks>
/// <code>
/// reply = (0:u8  channel:bytes  message:bytes) …   [1:u8  undeclaredReads:keys  writes:keys]   RESP3
/// keys  = count:varint   count × key:bytes
/// </code>
/// </remarks>
public static class ScriptReply
{
    // No RESP3 reply begins with one of these bytes.
    private const byte MessageTag = 0;
    private const byte KeysTag = 1;

    /// <summary>Takes the first message. False if there is none.</summary>
    public static bool TryTakeMessage(ref ReadOnlyMemory<byte> reply, out ReadOnlyMemory<byte> channel, out ReadOnlyMemory<byte> message)
    {
        channel = default;
        message = default;
        if (reply.Span[0] != MessageTag)
        {
            return false;
        }

        var reader = new EncodedReader<MalformedPayloadException>(reply[1..]);
        channel = reader.Bytes();
        message = reader.Bytes();
        reply = reply[^reader.Remaining..];
        return true;
    }

    /// <summary>Takes the keys, after the messages were taken. Null if the leader has not reported them.</summary>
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

    internal static void AddMessage(EncodedWriter reply, ReadOnlySpan<byte> channel, ReadOnlySpan<byte> message)
    {
        reply.Varint(MessageTag);
        reply.Bytes(channel);
        reply.Bytes(message);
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
