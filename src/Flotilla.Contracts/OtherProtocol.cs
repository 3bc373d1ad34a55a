namespace Flotilla.Contracts;

/// <summary>
/// Recognizes a server of another protocol by its first bytes, so that the error for a wrong port can name that protocol.
/// </summary>
internal static class OtherProtocol
{
    /// <summary>Returns the name of the protocol, worded to follow "speaks" in a message.</summary>
    public static string NameOf(ReadOnlySpan<byte> first) => first switch
    {
        [(byte)'-' or (byte)'+', ..] => "the protocol of Redis",
        [0, ..] => "HTTP/2 or gRPC",
        [21 or 22, ..] => "TLS", // A record with an alert or a handshake (RFC 8446, section 5.1).
        _ when first.StartsWith("HTTP/"u8) => "HTTP/1.1",
        _ => "another protocol",
    };
}
