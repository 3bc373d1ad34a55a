namespace Flotilla.Contracts;

/// <summary>Recognizes a server of another protocol by its first bytes, so that whoever gave the wrong port learns which.</summary>
internal static class OtherProtocol
{
    /// <summary>What the server speaks, to follow "speaks".</summary>
    public static string NameOf(ReadOnlySpan<byte> first) => first switch
    {
        [(byte)'-' or (byte)'+', ..] => "the protocol of Redis",
        [0, ..] => "HTTP/2 or gRPC",
        [21 or 22, ..] => "TLS", // A record with an alert or a handshake (RFC 8446, section 5.1).
        _ when first.StartsWith("HTTP/"u8) => "HTTP/1.1",
        _ => "another protocol",
    };
}
