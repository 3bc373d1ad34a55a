using System.Text;
using System.Text.Json;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// Answers HTTP/1.1 requests that reach the gRPC port by mistake, with an error that names the right address. Thread-safe.
/// </summary>
/// <param name="answer">Returns the text of the answer. If this function is null, all requests are left to Kestrel.</param>
/// <param name="loops">Serve the sockets.</param>
internal sealed class StrayRequests(Func<string>? answer, EventLoops loops)
{
    /// <summary>How many requests are answered here at once. Further requests go to Kestrel, whose answer is less helpful.</summary>
    private const int MaxOpen = 64;

    private const int PeekBytes = 4;
    private const int TimeoutMs = 2000;

    private int _open;

    /// <summary>
    /// Takes over a connection that was just accepted, if it begins with an HTTP/1.1 request. If not, nothing of it is read.
    /// </summary>
    public bool TryTake(TcpSocket accepted)
    {
        if (answer is null || Volatile.Read(ref _open) >= MaxOpen)
        {
            return false;
        }

        Span<byte> firstBytes = stackalloc byte[PeekBytes];
        var peekedBytes = accepted.Receive(firstBytes, peeks: true, out _);
        if (peekedBytes < PeekBytes || !BeginsWithHttpMethod(firstBytes))
        {
            return false;
        }

        _ = AnswerAsync(loops.Next().Add(accepted), answer());
        return true;
    }

    private static bool BeginsWithHttpMethod(ReadOnlySpan<byte> firstBytes) =>
        firstBytes.SequenceEqual("GET "u8) || firstBytes.SequenceEqual("PUT "u8) || firstBytes.SequenceEqual("POST"u8)
        || firstBytes.SequenceEqual("DELE"u8) || firstBytes.SequenceEqual("HEAD"u8) || firstBytes.SequenceEqual("OPTI"u8);

    private async Task AnswerAsync(LoopSocket socket, string detail)
    {
        Interlocked.Increment(ref _open);
        try
        {
            var problem = new Problem("urn:flotilla:problem:bad_request", "This port does not serve HTTP/1.1", 400, detail, "bad_request");
            var body = JsonSerializer.SerializeToUtf8Bytes(problem, DocumentsJson.Default.Problem);
            var head = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n"
                + $"Content-Type: application/problem+json\r\nContent-Length: {body.Length}\r\n\r\n";
            using var timeout = socket.AbortAfter(TimeoutMs);
            await socket.WriteAsync((byte[])[.. Encoding.ASCII.GetBytes(head), .. body]);
            socket.EndWriting();

            // Reads the rest: closing a socket with unread bytes resets the connection, and the answer would be lost.
            var discarded = new byte[4 << 10];
            while (await socket.ReadAsync(discarded) > 0)
            {
            }
        }
        catch (IOException)
        {
            // The client has disconnected, or never stops sending.
        }
        finally
        {
            await socket.DisposeAsync();
            Interlocked.Decrement(ref _open);
        }
    }
}
