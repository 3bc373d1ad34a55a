using System.Buffers;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Bench.Loads;

/// <summary>A blocking connection to a Redis port.</summary>
internal sealed class RespConnection : IDisposable
{
    public static readonly TimeSpan Timeout = TimeSpan.FromMinutes(1);
    private readonly Socket _socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
    private readonly Stream _stream;

    // Larger than the buffer of SslStream, so that no reply stays there, where epoll can't see it.
    private readonly byte[] _buffer = new byte[80 << 10];
    private int _kept;

    public RespConnection(HostPort address, SslClientAuthenticationOptions? tls)
    {
        _socket.Connect(IPAddress.Parse(address.Host), address.Port);
        _socket.SendTimeout = (int)Timeout.TotalMilliseconds;
        _socket.ReceiveTimeout = (int)Timeout.TotalMilliseconds;
        _stream = new NetworkStream(_socket);
        if (tls is not null)
        {
            var encrypted = new SslStream(_stream);
            encrypted.AuthenticateAsClient(tls);
            _stream = encrypted;
        }
    }

    public SafeHandle Handle => _socket.SafeHandle;

    public RespReplies Replies { get; } = new();

    public void Send(ReadOnlySpan<byte> commands, int count)
    {
        Replies.Expect(count);
        _stream.Write(commands);
    }

    /// <summary>Reads once from the socket.</summary>
    public void Receive()
    {
        var read = _stream.Read(_buffer.AsSpan(_kept));
        if (read == 0)
        {
            throw new IOException("the server has closed a connection");
        }

        var rest = Replies.Take(_buffer.AsSpan(0, _kept + read));
        rest.CopyTo(_buffer);
        _kept = rest.Length;
    }

    /// <summary>Sends a command whose reply is one line, and returns that line. Throws if it is an error.</summary>
    public string Call(string command)
    {
        var request = new ArrayBufferWriter<byte>();
        new RespTemplate(command).Write(request);
        Send(request.WrittenSpan, 1);
        while (!Replies.AreComplete)
        {
            Receive();
        }

        var line = Encoding.UTF8.GetString(_buffer, 0, Array.IndexOf(_buffer, (byte)'\r'));
        return Replies.Errors == 0 ? line : throw new IOException($"{command.Split(' ')[0]}: {Replies.FirstError}");
    }

    /// <summary>Sends a command whose reply is a bulk string in ASCII, and returns it. The connection is unusable afterwards.</summary>
    public string CallForText(string command)
    {
        var request = new ArrayBufferWriter<byte>();
        new RespTemplate(command).Write(request);
        _stream.Write(request.WrittenSpan);
        using var reader = new StreamReader(_stream, Encoding.ASCII, leaveOpen: true);
        var header = reader.ReadLine() ?? "";
        var text = header is ['$', .. var length] ? new char[int.Parse(length)] : throw new IOException($"{command}: {header}");
        _ = reader.ReadBlock(text);
        return new string(text);
    }

    public void Dispose()
    {
        _stream.Dispose();
        _socket.Dispose();
    }
}
