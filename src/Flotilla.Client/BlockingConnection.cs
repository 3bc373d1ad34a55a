using System.Buffers;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>A connection that uses only the caller's thread, because asynchronous sockets and timers need a free pool thread.</summary>
internal sealed class BlockingConnection(HostPort to, Credentials? credentials, TimeSpan timeout) : IDisposable
{
    private Stream? _stream;

    /// <summary>The address of the server.</summary>
    public HostPort Endpoint => to;

    /// <summary>The timeout, which applies separately to connecting and to each read and write of the socket.</summary>
    public TimeSpan Timeout => timeout;

    /// <summary>Connects if necessary, sends the request, and returns a parser that holds the complete answer.</summary>
    public Http1ResponseParser Send(KvRequest request)
    {
        var stream = _stream ?? Open();
        var bytes = new ArrayBufferWriter<byte>();
        request.Encode(bytes, $"{to}", forward: true, timeout, credentials?.Token);
        stream.Write(bytes.WrittenSpan);
        var answer = new Http1ResponseParser();
        var isComplete = false;
        while (!isComplete)
        {
            var receivedBytes = stream.Read(answer.Space.Span);
            isComplete = answer.Received(receivedBytes);
        }

        if (!answer.KeepAlive)
        {
            Dispose();
        }

        return answer;
    }

    /// <inheritdoc/>
    public void Dispose() => Interlocked.Exchange(ref _stream, null)?.Dispose();

    private Stream Open()
    {
        TlsDial.ThrowIfTokenIsExposed(to, credentials);
        var socket = Dns.GetHostAddresses(to.Host).Select(TryConnect).FirstOrDefault(static connected => connected is not null);
        _stream = new NetworkStream(socket ?? throw new IOException($"{to} can't be reached"), ownsSocket: true);
        _stream.ReadTimeout = _stream.WriteTimeout = (int)Math.Clamp(timeout.TotalMilliseconds, 1, int.MaxValue);
        if (credentials is { IsPlain: false })
        {
            var tls = new SslStream(_stream);
            _stream = tls;
            tls.AuthenticateAsClient(new ClientHandshake(to, credentials, SslApplicationProtocol.Http11).Options);
        }

        return _stream;
    }

    // A blocking connect has no timeout, so it runs on a thread of its own. An asynchronous connect is no alternative: after it, even a
    // blocking read of the socket may need the thread pool.
    private Socket? TryConnect(IPAddress address)
    {
        var socket = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        var connecting = Task.Factory.StartNew(
            ConnectBlocking, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        if (connecting.Wait(timeout) && connecting.Result)
        {
            return socket;
        }

        socket.Dispose();
        return null;

        bool ConnectBlocking()
        {
            try
            {
                socket.Connect(address, to.Port);
                return true;
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                return false;
            }
        }
    }
}
