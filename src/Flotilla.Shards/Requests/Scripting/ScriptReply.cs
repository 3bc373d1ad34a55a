using Flotilla.Primitives;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>
/// The reply of a script. Below <see cref="FormatLevel.LoggedMessages"/> it is preceded by the messages that the script has published, and
/// the client's node delivers them after the commit.
/// </summary>
/// <remarks><code>reply = (0:u8  channel:bytes  message:bytes) …   RESP3</code></remarks>
public static class ScriptReply
{
    private const byte MessageTag = 0; // No RESP3 reply begins with this byte.

    /// <summary>Takes the first message. False if only the client's reply is left.</summary>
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

    internal static void AddMessage(EncodedWriter reply, ReadOnlySpan<byte> channel, ReadOnlySpan<byte> message)
    {
        reply.Varint(MessageTag);
        reply.Bytes(channel);
        reply.Bytes(message);
    }
}
