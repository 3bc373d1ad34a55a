using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;

namespace Flotilla.Testing.Machines;

/// <summary>Sends HTTP requests as <see cref="HttpFrames"/>.</summary>
internal sealed class SimulatedHttpClient(SimulatedProcess process, TimeSpan timeout) : HttpMessageHandler
{
    protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken) =>
        ForFramework(process, () => ExchangeAsync(request, cancellationToken));

    /// <summary>
    /// Runs work for code of the framework, which awaits without the context. That continues inside the call that ends the task if no
    /// context is set then, and otherwise on the real thread pool.
    /// </summary>
    private static Task<T> ForFramework<T>(SimulatedProcess process, Func<Task<T>> work)
    {
        var ended = new TaskCompletionSource<T>();
        _ = process.Pool.Run(async () =>
        {
            var task = work();
            await task.Quietly();
            SimulatedProcess.Under(null, () => ended.SetFromTask(task));
        });
        return ended.Task;
    }

    private static byte[] HeadOf(HttpRequestMessage request, int length) => HttpFrames.Encode(
    [
        (request.Method.Method, request.RequestUri!.PathAndQuery),
        ("Host", request.Headers.Host ?? request.RequestUri.Authority),
        .. request.Headers.Concat(request.Content?.Headers.AsEnumerable() ?? [])
            .Where(static header => header.Key is not ("Host" or "Content-Length"))
            .Select(static header => (header.Key, string.Join(", ", header.Value))),
        .. request.Content is null ? [] : new[] { ("Content-Length", $"{length}") },
    ]);

    private async Task<HttpResponseMessage> ExchangeAsync(HttpRequestMessage request, CancellationToken cancellation)
    {
        var to = new HostPort(request.RequestUri!.Host, request.RequestUri.Port);
        var body = request.Content is null ? [] : await request.Content.ReadAsByteArrayAsync(cancellation);
        LoopSocket? socket = null;
        try
        {
            socket = process.SharedLoops.Next().Add(await process.ConnectAsync(to, timeout).Until(cancellation));
            byte[] frames =
            [
                .. HttpFrames.Frame(HttpFrames.Head, HeadOf(request, body.Length)), .. HttpFrames.Frame(HttpFrames.Body, body),
                .. HttpFrames.Frame(HttpFrames.End, []),
            ];
            _ = socket.WriteAsync(frames, CancellationToken.None).AsTask(); // The answer may come before all is sent.
            var head = HttpFrames.Decode((await HttpFrames.ReadAsync(socket).Until(cancellation)).Bytes);
            var response = new HttpResponseMessage((HttpStatusCode)int.Parse(head[0].Name)) { RequestMessage = request };
            response.Content = new StreamContent(new Answer(process, socket, response));
            foreach (var (name, value) in head[1..])
            {
                _ = response.Headers.TryAddWithoutValidation(name, value) || response.Content.Headers.TryAddWithoutValidation(name, value);
            }

            socket = null;
            return response;
        }
        catch (SocketException e)
        {
            throw new HttpRequestException(HttpRequestError.ConnectionError, $"{e.Message} ({to})", e);
        }
        catch (IOException e)
        {
            throw new HttpRequestException(HttpRequestError.ResponseEnded, "An error occurred while sending the request.", e);
        }
        finally
        {
            await (socket?.DisposeAsync() ?? default);
        }
    }

    private sealed class Answer(SimulatedProcess process, LoopSocket socket, HttpResponseMessage response) : ConnectionStream
    {
        private ReadOnlyMemory<byte> _rest;
        private bool _hasEnded;

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            new(ForFramework(process, async () =>
            {
                while (_rest.IsEmpty && !_hasEnded)
                {
                    var (kind, bytes) = await HttpFrames.ReadAsync(socket).Until(cancellationToken);
                    (_rest, _hasEnded) = kind == HttpFrames.End ? ([], true) : (bytes, false);
                    foreach (var (name, value) in _hasEnded ? HttpFrames.Decode(bytes) : [])
                    {
                        response.TrailingHeaders.TryAddWithoutValidation(name, value);
                    }
                }

                var count = Math.Min(buffer.Length, _rest.Length);
                _rest[..count].CopyTo(buffer);
                _rest = _rest[count..];
                return count;
            }));

        protected override void Dispose(bool disposing)
        {
            socket.Dispose();
            base.Dispose(disposing);
        }
    }
}
