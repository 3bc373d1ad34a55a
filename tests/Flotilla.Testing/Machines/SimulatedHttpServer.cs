using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using Flotilla.Contracts;
using Flotilla.Machines;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Flotilla.Testing.Machines;

/// <summary>Serves <see cref="HttpFrames"/> to an application, in the place of Kestrel.</summary>
internal sealed class SimulatedHttpServer<T>(HttpPort port, IHttpApplication<T> application, Acceptor acceptor) : IHttpListener
    where T : notnull
{
    private readonly List<(LoopSocket Socket, Task Served)> _open = [];

    public IReadOnlyList<HostPort> Addresses { get; } = [new(acceptor.Address.Address.ToString(), acceptor.Address.Port)];

    public static async Task<IHttpListener> StartAsync(HttpPort port, IHttpApplication<T> application)
    {
        if (port.Tls is not null)
        {
            throw new NotSupportedException("TLS does not run in the simulator.");
        }

        var address = new IPEndPoint((await Acceptor.ResolveAsync(port.Address.Host, default))[0], port.Address.Port);
        var server = new SimulatedHttpServer<T>(port, application, new Acceptor(address, port.Connections, port.Take));
        _ = server.AcceptAllAsync();
        return server;
    }

    public async Task StopAsync(CancellationToken cancellation)
    {
        acceptor.Dispose();
        await Waits.All(_open.Select(static open => open.Served)).Until(cancellation).Quietly();
        Array.ForEach([.. _open], static open => open.Socket.Reset());
    }

    private async Task AcceptAllAsync()
    {
        while (await acceptor.AcceptAsync(Begin) is not null)
        {
            _open.RemoveAll(static open => open.Served.IsCompleted);
        }
    }

    private LoopSocket Begin(TcpSocket accepted)
    {
        var socket = port.Loops.Next().Add(accepted);
        _open.Add((socket, ServeAsync(socket, accepted.Remote)));
        return socket;
    }

    private async Task ServeAsync(LoopSocket socket, IPEndPoint from)
    {
        var exchange = new Exchange(socket);
        var features = new FeatureCollection();
        features.Set(port.Connections.Add(socket.Reset, exchange.RequestAborted));
        features.Set<IHttpConnectionFeature>(new HttpConnectionFeature { RemoteIpAddress = from.Address, RemotePort = from.Port });
        try
        {
            await exchange.BeginAsync(features, port.IsHttp2);
            await Machine.Current.Pool;
            var context = application.CreateContext(features);
            try
            {
                await application.ProcessRequestAsync(context);
                await exchange.CompleteAsync();
            }
            finally
            {
                application.DisposeContext(context, null);
            }

            socket.EndWriting();
            await exchange.Received.Within(TimeSpan.FromSeconds(5)).Quietly();
        }
        catch (IOException)
        {
            // The client is gone.
        }
        finally
        {
            await socket.DisposeAsync();
            exchange.Abort();
        }
    }

    [System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "Its token source has no timer.")]
    private sealed class Exchange(LoopSocket socket)
        : PipeWriter, IHttpResponseBodyFeature, IRequestBodyPipeFeature, IHttpRequestLifetimeFeature, IHttpResponseTrailersFeature
    {
        private readonly CancellationTokenSource _aborted = new();
        private readonly ArrayBufferWriter<byte> _unflushed = new();
        private readonly Response _response = new();
        private readonly Pipe _body = new(new PipeOptions(
            readerScheduler: Machine.Current.Pool, pauseWriterThreshold: 0, useSynchronizationContext: false));

        private bool _isHead;
        private bool _hasEnded;

        public Task Received { get; private set; } = Task.CompletedTask;

        public PipeReader Reader => _body.Reader;

        public PipeWriter Writer => this;

        public Stream Stream => throw new NotSupportedException();

        public IHeaderDictionary Trailers { get; set; } = new HeaderDictionary();

        public CancellationToken RequestAborted
        {
            get => _aborted.Token;
            set => throw new NotSupportedException();
        }

        public async Task BeginAsync(FeatureCollection features, bool isHttp2)
        {
            var head = HttpFrames.Decode((await HttpFrames.ReadAsync(socket)).Bytes);
            var (method, target) = head[0];
            var request = new HttpRequestFeature
            {
                Method = method,
                RawTarget = target,
                Path = target.Split('?')[0],
                Protocol = isHttp2 ? "HTTP/2" : "HTTP/1.1",
            };
            Array.ForEach(head[1..], header => request.Headers.Append(header.Name, header.Value));
            features.Set<IHttpRequestFeature>(request);
            features.Set<IHttpResponseFeature>(_response);
            features.Set<IHttpResponseBodyFeature>(this);
            features.Set<IRequestBodyPipeFeature>(this);
            features.Set<IHttpRequestLifetimeFeature>(this);
            features.Set<IHttpResponseTrailersFeature>(this);
            (_isHead, Received) = (method == "HEAD", ReceiveAsync());
        }

        public void Abort()
        {
            socket.Reset();
            _ = Machine.Current.CancelAsync(_aborted);
        }

        public override void Advance(int bytes) => _unflushed.Advance(bytes);

        public override Memory<byte> GetMemory(int sizeHint = 0) => _unflushed.GetMemory(sizeHint);

        public override Span<byte> GetSpan(int sizeHint = 0) => _unflushed.GetSpan(sizeHint);

        public override ValueTask<FlushResult> FlushAsync(CancellationToken cancellationToken = default) =>
            SendAsync([], cancellationToken);

        public Task StartAsync(CancellationToken cancellationToken = default) => FlushAsync(cancellationToken).AsTask();

        public async Task CompleteAsync()
        {
            var end = HttpFrames.Frame(HttpFrames.End, HttpFrames.Encode(FieldsOf(Trailers)));
            await (_hasEnded ? default : SendAsync(end, CancellationToken.None));
            _hasEnded = true;
        }

        public void DisableBuffering()
        {
        }

        public override void CancelPendingFlush() => throw new NotSupportedException();

        public override void Complete(Exception? exception = null) => throw new NotSupportedException();

        public Task SendFileAsync(string path, long offset, long? count, CancellationToken cancellationToken = default) =>
            throw new NotSupportedException();

        private static IEnumerable<(string, string?)> FieldsOf(IHeaderDictionary headers) =>
            headers.SelectMany(static header => header.Value.Select(value => (header.Key, value)));

        private async ValueTask<FlushResult> SendAsync(byte[] end, CancellationToken cancellation)
        {
            var head = _response.HasStarted ? []
                : HttpFrames.Frame(HttpFrames.Head, HttpFrames.Encode([($"{_response.StatusCode}", ""), .. FieldsOf(_response.Headers)]));
            byte[] frames = [.. head, .. HttpFrames.Frame(HttpFrames.Body, _isHead ? [] : _unflushed.WrittenSpan), .. end];
            _unflushed.ResetWrittenCount();
            _response.IsSent = true;
            try
            {
                await socket.WriteAsync(frames, CancellationToken.None).AsTask().Until(cancellation);
            }
            catch (IOException)
            {
                Abort();
            }

            return new FlushResult(isCanceled: false, isCompleted: _aborted.IsCancellationRequested);
        }

        /// <summary>Reads the body, and then waits until the client closes the connection.</summary>
        private async Task ReceiveAsync()
        {
            try
            {
                while (await HttpFrames.ReadAsync(socket) is (HttpFrames.Body, var bytes))
                {
                    await _body.Writer.WriteAsync(bytes);
                }

                await _body.Writer.CompleteAsync();
                await HttpFrames.ReadAsync(socket);
            }
            catch (IOException e)
            {
                await _body.Writer.CompleteAsync(new ConnectionResetException(e.Message));
            }

            Abort();
        }

        private sealed class Response : HttpResponseFeature
        {
            public bool IsSent { get; set; }

            public override bool HasStarted => IsSent;
        }
    }
}
