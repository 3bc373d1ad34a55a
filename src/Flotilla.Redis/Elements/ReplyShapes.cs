namespace Flotilla.Redis.Elements;

/// <summary>Parts of replies that commands of several types have.</summary>
internal static class ReplyShapes
{
    /// <summary>Begins an array of members, or of members with their values. Only in RESP3 is each pair an array.</summary>
    public static void Rows(this ReplyWriter reply, long count, bool arePairs) =>
        reply.Array(arePairs && reply.IsResp2 ? 2 * count : count);

    /// <summary>Writes one member of an array that <c>Rows</c> began. For a pair, the caller writes the value next.</summary>
    public static void Row(this ReplyWriter reply, ReadOnlyMemory<byte> member, bool isPair)
    {
        if (isPair && !reply.IsResp2)
        {
            reply.Array(2);
        }

        reply.Bytes(member.Span);
    }

    public static void BytesOrNull(this ReplyWriter reply, ReadOnlyMemory<byte>? bytes)
    {
        if (bytes is { } value)
        {
            reply.Bytes(value.Span);
        }
        else
        {
            reply.Null();
        }
    }
}
