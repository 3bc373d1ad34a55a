using System.Buffers;
using System.Buffers.Text;
using System.Globalization;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>A request of the client. <see cref="Encode"/> writes it as HTTP/1.1.</summary>
internal sealed record KvRequest
{
    /// <summary>The path that shows whether a server answers at all.</summary>
    public const string ProbePath = "/livez";

    /// <summary>The Grpc-Timeout header allows eight digits.</summary>
    private const int LongestTimeoutMs = 99_999_999;

    /// <summary>GET, PUT, POST, PATCH or DELETE.</summary>
    public required string Method { get; init; }

    /// <summary>The key of a <c>/kv/{key}</c> request. If <see cref="Path"/> is set, only its shard matters, for routing.</summary>
    public ReadOnlyMemory<byte> Key { get; init; }

    /// <summary>The slots of the keys in the body or the query, which choose the request's queue for a connection.</summary>
    public int[] Slots { get; init; } = [];

    /// <summary>The request is a listing whose prefix has no hash tag.</summary>
    public bool NeedsAllShards { get; init; }

    /// <summary>The request is the listing with which the deletion of a prefix begins. See <see cref="ListPurpose"/>.</summary>
    public bool BeginsDeletion { get; init; }

    /// <summary>The request carries commands that do not depend on each other.</summary>
    public bool IsBatch { get; init; }

    /// <summary>The path and query of other requests; null for a <c>/kv/{key}</c> request.</summary>
    public string? Path { get; init; }

    /// <summary>
    /// The request may change something. Once it may have been executed, it must not be sent again without an
    /// <see cref="IdempotencyKey"/>.
    /// </summary>
    public bool IsWrite => !IsRepeatable && !Prepares && !string.Equals(Method, "GET", StringComparison.Ordinal);

    /// <summary>Executing the request twice has the same effect as once, whatever its method.</summary>
    public bool IsRepeatable { get; init; }

    /// <summary>
    /// The request changes the cluster or its users. Nodes keep no idempotency keys for these, so after a lost answer it is sent again only
    /// if it <see cref="IsRepeatable"/>. From then on only a success makes its outcome known.
    /// </summary>
    public bool IsAdministrative { get; init; }

    /// <summary>Whether status 429, as from a busy shard, is retried. False if the caller handles that status itself.</summary>
    public bool WaitsForCapacity { get; init; } = true;

    /// <summary>Allows a stale read.</summary>
    public bool Stale { get; init; }

    /// <summary>Asks for the value's bytes instead of JSON.</summary>
    public bool RawAnswer { get; init; }

    /// <summary>The body, or empty.</summary>
    public ReadOnlyMemory<byte> Body { get; init; }

    /// <summary>The media type of the body.</summary>
    public string ContentType { get; init; } = Bytes;

    /// <summary>The media type of a plain value.</summary>
    public const string Bytes = "application/octet-stream";

    /// <summary>The media type of a JSON document.</summary>
    public const string Json = "application/json";

    /// <summary>Execute the request only if the record has this version.</summary>
    public string? IfMatch { get; init; }

    /// <summary>Execute the request only if there is no record.</summary>
    public bool IfAbsent { get; init; }

    /// <summary>See <see cref="PutOptions.KeepExpiry"/>.</summary>
    public bool KeepsExpiry { get; init; }

    /// <summary>
    /// The idempotency key with its parameters, as in the header. All attempts have the same. Null for a write without a key.
    /// </summary>
    public string? IdempotencyKey { get; init; }

    /// <summary>An earlier attempt with the same key may have been executed.</summary>
    public bool IsRetry { get; init; }

    /// <summary>Only requests an idempotency key for this write, and executes nothing.</summary>
    public bool Prepares { get; init; }

    /// <summary>The characters of a version. Any other character could end the header that contains the version.</summary>
    public static readonly SearchValues<char> InVersions = SearchValues.Create("0123456789.");

    private static readonly SearchValues<byte> UnescapedBytes = SearchValues.Create(
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_~.:@!$'()*,;"u8);

    /// <summary>
    /// Writes the request with its body. If the node does not lead the shard, <paramref name="forward"/> decides whether it
    /// forwards the request or refuses it; null leaves this to the node. A retry is always forwarded, because its answer must be
    /// the result. The node answers within <paramref name="timeout"/>. The <paramref name="token"/> names the client; null for none.
    /// </summary>
    public void Encode(ArrayBufferWriter<byte> to, string host, bool? forward, TimeSpan timeout, string? token, string? name = null)
    {
        WriteAscii(to, Method);
        WriteAscii(to, " ");
        var separator = '?';
        if (Path is not null)
        {
            WriteAscii(to, Path);
            separator = Path.Contains('?', StringComparison.Ordinal) ? '&' : '?';
        }
        else if (Key.Span.Contains((byte)0))
        {
            // Servers refuse %00 in a path, so a key with a zero byte goes into the query.
            WriteAscii(to, "/kv?keyBase64=");
            WriteAscii(to, Uri.EscapeDataString(Convert.ToBase64String(Key.Span)));
            separator = '&';
        }
        else
        {
            WriteAscii(to, "/kv/");
            WriteEscaped(to, Key.Span);
        }

        if (Stale)
        {
            WriteAscii(to, $"{separator}consistency=stale");
            separator = '&';
        }

        if (KeepsExpiry)
        {
            WriteAscii(to, $"{separator}keepExpiry=true");
            separator = '&';
        }

        if (Prepares)
        {
            WriteAscii(to, $"{separator}prepare=true");
            separator = '&';
        }

        if (forward is not null || IsRetry)
        {
            WriteAscii(to, $"{separator}forward={(IsRetry || forward == true ? "true" : "false")}");
        }

        // The probe omits the space after "Host:". A Redis server that reads "Host:" as a word closes the connection without a reply,
        // and the client needs that reply to tell the user that this is a Redis port.
        WriteAscii(to, Path is ProbePath ? " HTTP/1.1\r\nHost:" : " HTTP/1.1\r\nHost: ");
        WriteAscii(to, host);
        WriteAscii(to, "\r\nGrpc-Timeout: ");
        WriteNumber(to, Math.Clamp((int)timeout.TotalMilliseconds, 1, LongestTimeoutMs));
        WriteAscii(to, "m");
        if (name is not null)
        {
            WriteAscii(to, "\r\nUser-Agent: ");
            WriteAscii(to, name);
        }

        if (token is not null)
        {
            WriteAscii(to, "\r\nAuthorization: Bearer ");
            WriteAscii(to, token);
        }

        if (RawAnswer)
        {
            WriteAscii(to, "\r\nAccept: application/octet-stream");
        }

        if (BeginsDeletion)
        {
            WriteAscii(to, $"\r\n{ListPurpose.Header}: {ListPurpose.Delete}");
        }

        if (IfMatch is not null)
        {
            WriteAscii(to, "\r\nIf-Match: \"");
            WriteAscii(to, IfMatch);
            WriteAscii(to, "\"");
        }

        if (IfAbsent)
        {
            WriteAscii(to, "\r\nIf-None-Match: *");
        }

        if (IdempotencyKey is not null)
        {
            WriteAscii(to, "\r\nIdempotency-Key: ");
            WriteAscii(to, IdempotencyKey);
            if (IsRetry)
            {
                WriteAscii(to, "\r\nIdempotency-Retry: true");
            }
        }

        if (Method is "PUT" or "POST" or "PATCH")
        {
            WriteAscii(to, "\r\nContent-Type: ");
            WriteAscii(to, ContentType);
            WriteAscii(to, "\r\nContent-Length: ");
            WriteNumber(to, Body.Length);
        }

        WriteAscii(to, "\r\n\r\n");
        to.Write(Body.Span);
    }

    /// <summary>Percent-encodes bytes for a query value.</summary>
    public static string EscapeQuery(ReadOnlySpan<byte> bytes)
    {
        var escaped = new StringBuilder(bytes.Length);
        foreach (var b in bytes)
        {
            if (UnescapedBytes.Contains(b) && b != '\'')
            {
                escaped.Append((char)b);
            }
            else
            {
                escaped.Append(CultureInfo.InvariantCulture, $"%{b:X2}");
            }
        }

        return escaped.ToString();
    }

    private static void WriteEscaped(ArrayBufferWriter<byte> to, ReadOnlySpan<byte> key)
    {
        // Proxies and servers would resolve "." and ".." in a path as directories.
        var isDotSegment = key is [(byte)'.'] or [(byte)'.', (byte)'.'];
        if (!isDotSegment && key.IndexOfAnyExcept(UnescapedBytes) < 0)
        {
            to.Write(key);
            return;
        }

        var span = to.GetSpan(key.Length * 3);
        var length = 0;
        foreach (var b in key)
        {
            if (UnescapedBytes.Contains(b) && !isDotSegment)
            {
                span[length++] = b;
                continue;
            }

            span[length++] = (byte)'%';
            span[length++] = Hex(b >> 4);
            span[length++] = Hex(b & 15);
        }

        to.Advance(length);
    }

    private static byte Hex(int nibble) => (byte)(nibble < 10 ? '0' + nibble : 'A' + nibble - 10);

    private static void WriteNumber(ArrayBufferWriter<byte> to, int number)
    {
        _ = Utf8Formatter.TryFormat(number, to.GetSpan(11), out var digits);
        to.Advance(digits);
    }

    private static void WriteAscii(ArrayBufferWriter<byte> to, string text) =>
        to.Advance(Encoding.ASCII.GetBytes(text, to.GetSpan(text.Length)));
}
