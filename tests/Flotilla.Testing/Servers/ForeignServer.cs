using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Testing.Servers;

/// <summary>A server of another protocol on a free loopback port. It answers the first bytes of each connection, and closes it.</summary>
public sealed class ForeignServer : IDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);

    /// <param name="answer">Returns the answer to the first bytes; empty for none.</param>
    public ForeignServer(Func<string, string> answer)
    {
        _listener.Start();
        Address = new HostPort("127.0.0.1", ((IPEndPoint)_listener.LocalEndpoint).Port);
        _ = AcceptAsync(answer);
    }

    public HostPort Address { get; }

    /// <summary>The first bytes of each connection.</summary>
    public ConcurrentQueue<string> Received { get; } = new();

    /// <summary>Answers as Redis 7 does: with an error, or not at all if it has read the word "Host:".</summary>
    public static ForeignServer Redis() =>
        new(static text => text.Contains("\nHost: ", StringComparison.Ordinal) ? "" : "-ERR unknown command\r\n");

    public void Dispose() => _listener.Dispose();

    private async Task AcceptAsync(Func<string, string> answer)
    {
        while (true)
        {
            _ = AnswerAsync(await _listener.AcceptSocketAsync(), answer);
        }
    }

    private async Task AnswerAsync(Socket accepted, Func<string, string> answer)
    {
        using var socket = accepted;
        var buffer = new byte[64 << 10];
        var text = Encoding.Latin1.GetString(buffer, 0, await socket.ReceiveAsync(buffer));
        Received.Enqueue(text);
        _ = await socket.SendAsync(Encoding.Latin1.GetBytes(answer(text)));
        socket.Shutdown(SocketShutdown.Send);
        while (await socket.ReceiveAsync(buffer) > 0)
        {
            // Closing with unread bytes would reset the connection, and the answer would be lost.
        }
    }
}
