using System.Text;

namespace Flotilla.Wire.Resp;

/// <summary>The type of a reply. The values are the first bytes of replies.</summary>
public enum RespReplyKind : byte
{
    /// <summary>A short text like OK.</summary>
    SimpleString = (byte)'+',

    /// <summary>An error, which begins with its code.</summary>
    Error = (byte)'-',

    /// <summary>An integer of 64 bits.</summary>
    Integer = (byte)':',

    /// <summary>A string of any bytes.</summary>
    BulkString = (byte)'$',

    /// <summary>No value.</summary>
    Null = (byte)'_',

    /// <summary>A floating-point number.</summary>
    Double = (byte)',',

    /// <summary>A truth value.</summary>
    Boolean = (byte)'#',

    /// <summary>An integer of any size.</summary>
    BigNumber = (byte)'(',

    /// <summary>A text for people.</summary>
    VerbatimString = (byte)'=',

    /// <summary>Items in order.</summary>
    Array = (byte)'*',

    /// <summary>Keys, each with its value behind it.</summary>
    Map = (byte)'%',

    /// <summary>Items without an order.</summary>
    Set = (byte)'~',

    /// <summary>A message that answers no command.</summary>
    Push = (byte)'>',
}

/// <summary>A reply of a Redis server.</summary>
/// <param name="kind">Its type.</param>
public sealed class RespReply(RespReplyKind kind)
{
    /// <summary>The reply's type.</summary>
    public RespReplyKind Kind { get; } = kind;

    /// <summary>The bytes of a string or an error, and the digits of a big number. Empty for other types.</summary>
    public ReadOnlyMemory<byte> Bytes { get; init; }

    /// <summary>An integer; a truth value as 1 or 0.</summary>
    public long Integer { get; init; }

    /// <summary>A floating-point number.</summary>
    public double Double { get; init; }

    /// <summary>The items of an array, set or push. A map has each key and its value behind it.</summary>
    public IReadOnlyList<RespReply> Items { get; init; } = [];

    /// <summary>Data about the reply that the server sent in front of it: each key and its value behind it.</summary>
    public IReadOnlyList<RespReply> Attributes { get; internal set; } = [];

    /// <summary><see cref="Bytes"/> as a text.</summary>
    public string Text => Encoding.UTF8.GetString(Bytes.Span);

    /// <summary>The reply on one line: its first byte on the wire, its value, and items in brackets.</summary>
    public override string ToString()
    {
        var value = Kind switch
        {
            RespReplyKind.Null => "",
            RespReplyKind.Integer or RespReplyKind.Boolean => $"{Integer}",
            RespReplyKind.Double => $"{Double}",
            RespReplyKind.Array or RespReplyKind.Map or RespReplyKind.Set or RespReplyKind.Push => $"[{string.Join(' ', Items)}]",
            _ => Text,
        };
        var attributes = Attributes.Count == 0 ? "" : $"|[{string.Join(' ', Attributes)}] ";
        return $"{attributes}{(char)Kind}{value}";
    }
}
