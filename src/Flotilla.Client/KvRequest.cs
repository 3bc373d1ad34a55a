using System.Buffers;
using System.Buffers.Text;
using System.Globalization;
using System.Text;
using Flotilla.Contracts;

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

    /// <summary>Whether status 429, as from a full quota, is retried. False if the caller handles that status itself.</summary>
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

    private static readonly SearchValues<byte> Plain = SearchValues.Create(
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_~.:@!$'()*,;"u8);

    /// <summary>
    /// Writes the request with its body. If the node does not lead the shard, <paramref name="forward"/> decides whether it
    /// forwards the request or refuses it; null leaves this to the node. A retry is always forwarded, because its answer must be
    /// the result. The node answers within <paramref name="timeout"/>. The <paramref name="token"/> names the client; null for none.
    /// </summary>
    public void Encode(ArrayBufferWriter<byte> to, string host, bool? forward, TimeSpan timeout, string? token, string? name = null)
    {
        Ascii(to, Method);
        Ascii(to, " ");
        var separator = '?';
        if (Path is not null)
        {
            Ascii(to, Path);
            separator = Path.Contains('?', StringComparison.Ordinal) ? '&' : '?';
        }
        else if (Key.Span.Contains((byte)0))
        {
            // Servers refuse %00 in a path, so a key with a zero byte goes into the query.
            Ascii(to, "/kv?keyBase64=");
            Ascii(to, Uri.EscapeDataString(Convert.ToBase64String(Key.Span)));
            separator = '&';
        }
        else
        {
            Ascii(to, "/kv/");
            Escape(to, Key.Span);
        }

        if (Stale)
        {
            Ascii(to, $"{separator}consistency=stale");
            separator = '&';
        }

        if (KeepsExpiry)
        {
            Ascii(to, $"{separator}keepExpiry=true");
            separator = '&';
        }

        if (Prepares)
        {
            Ascii(to, $"{separator}prepare=true");
            separator = '&';
        }

        if (forward is not null || IsRetry)
        {
            Ascii(to, $"{separator}forward={(IsRetry || forward == true ? "true" : "false")}");
        }

        // Redis closes a connection without a reply when it reads the word "Host:". The probe needs that reply to name the wrong port.
        Ascii(to, Path is ProbePath ? " HTTP/1.1\r\nHost:" : " HTTP/1.1\r\nHost: ");
        Ascii(to, host);
        Ascii(to, "\r\nGrpc-Timeout: ");
        Number(to, Math.Clamp((int)timeout.TotalMilliseconds, 1, LongestTimeoutMs));
        Ascii(to, "m");
        if (name is not null)
        {
            Ascii(to, "\r\nUser-Agent: ");
            Ascii(to, name);
        }

        if (token is not null)
        {
            Ascii(to, "\r\nAuthorization: Bearer ");
            Ascii(to, token);
        }

        if (RawAnswer)
        {
            Ascii(to, "\r\nAccept: application/octet-stream");
        }

        if (IfMatch is not null)
        {
            Ascii(to, "\r\nIf-Match: \"");
            Ascii(to, IfMatch);
            Ascii(to, "\"");
        }

        if (IfAbsent)
        {
            Ascii(to, "\r\nIf-None-Match: *");
        }

        if (IdempotencyKey is not null)
        {
            Ascii(to, "\r\nIdempotency-Key: ");
            Ascii(to, IdempotencyKey);
            if (IsRetry)
            {
                Ascii(to, "\r\nIdempotency-Retry: true");
            }
        }

        if (Method is "PUT" or "POST" or "PATCH")
        {
            Ascii(to, "\r\nContent-Type: ");
            Ascii(to, ContentType);
            Ascii(to, "\r\nContent-Length: ");
            Number(to, Body.Length);
        }

        Ascii(to, "\r\n\r\n");
        to.Write(Body.Span);
    }

    /// <summary>Percent-encodes bytes for a query value.</summary>
    public static string EscapeQuery(ReadOnlySpan<byte> bytes)
    {
        var escaped = new StringBuilder(bytes.Length);
        foreach (var b in bytes)
        {
            _ = Plain.Contains(b) && b != '\'' ? escaped.Append((char)b) : escaped.Append(CultureInfo.InvariantCulture, $"%{b:X2}");
        }

        return escaped.ToString();
    }

    private static void Escape(ArrayBufferWriter<byte> to, ReadOnlySpan<byte> key)
    {
        // Proxies and servers would resolve "." and ".." in a path as directories.
        var dots = key is [(byte)'.'] or [(byte)'.', (byte)'.'];
        if (!dots && key.IndexOfAnyExcept(Plain) < 0)
        {
            to.Write(key);
            return;
        }

        var span = to.GetSpan(key.Length * 3);
        var length = 0;
        foreach (var b in key)
        {
            if (Plain.Contains(b) && !dots)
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

    private static void Number(ArrayBufferWriter<byte> to, int number)
    {
        _ = Utf8Formatter.TryFormat(number, to.GetSpan(11), out var digits);
        to.Advance(digits);
    }

    private static void Ascii(ArrayBufferWriter<byte> to, string text) =>
        to.Advance(Encoding.ASCII.GetBytes(text, to.GetSpan(text.Length)));
}
