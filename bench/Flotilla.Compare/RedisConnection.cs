using System.Buffers;
using System.Buffers.Text;
using System.Globalization;
using System.Net.Sockets;
using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Compare;

/// <summary>
/// A server of Redis's protocol, with one connection for each client.
/// </summary>
/// <param name="waits">Writes have a <c>WAIT 1 0</c> behind them in the same packet, which returns when a replica has them.</param>
internal sealed class RedisConnection(bool waits) : IConnection
{
    private static readonly byte[] Wait = Encoding.ASCII.GetBytes("*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n");
    private readonly Socket _socket = new(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
    private readonly ArrayBufferWriter<byte> _request = new(1024);
    private readonly byte[] _answers = new byte[64 << 10];
    private int _start;
    private int _end;

    public static async Task<RedisConnection> OpenAsync(HostPort address, bool waits)
    {
        var connection = new RedisConnection(waits);
        await connection._socket.ConnectAsync(address.Host, address.Port);
        return connection;
    }

    public Task<bool> PutAsync(byte[] key, byte[] value) => LoadAsync([key], value);

    public Task<bool> GetAsync(byte[] key) => GetAsync([key]);

    /// <summary>Sends several gets in one packet.</summary>
    public Task<bool> GetAsync(IReadOnlyList<byte[]> keys)
    {
        foreach (var key in keys)
        {
            Command("GET"u8, key);
        }

        return SendAsync(answers: keys.Count);
    }

    public Task<bool> LoadAsync(IReadOnlyList<byte[]> keys, byte[] value)
    {
        foreach (var key in keys)
        {
            Command("SET"u8, key, value);
        }

        _request.Write(waits ? Wait : []);
        return SendAsync(answers: keys.Count + (waits ? 1 : 0));
    }

    /// <summary>Sends any command whose reply is no array.</summary>
    public Task<bool> RunAsync(byte[][] words)
    {
        Command(words[0], words.AsSpan(1));
        _request.Write(waits ? Wait : []);
        return SendAsync(answers: waits ? 2 : 1);
    }

    public void Dispose() => _socket.Dispose();

    private void Command(ReadOnlySpan<byte> name, params ReadOnlySpan<byte[]> arguments)
    {
        Head('*', arguments.Length + 1);
        Text(name);
        foreach (var argument in arguments)
        {
            Text(argument);
        }
    }

    private void Text(ReadOnlySpan<byte> text)
    {
        Head('$', text.Length);
        _request.Write(text);
        _request.Write("\r\n"u8);
    }

    private void Head(char kind, int number)
    {
        var to = _request.GetSpan(16);
        to[0] = (byte)kind;
        number.TryFormat(to[1..], out var digits, default, CultureInfo.InvariantCulture);
        _request.Advance(digits + 1);
        _request.Write("\r\n"u8);
    }

    private async Task<bool> SendAsync(int answers)
    {
        await _socket.SendAsync(_request.WrittenMemory);
        _request.ResetWrittenCount();
        var good = true;
        while (answers > 0)
        {
            if (TryPassAnswer(out var isError))
            {
                answers--;
                good &= !isError;
                continue;
            }

            _answers.AsSpan(_start, _end - _start).CopyTo(_answers);
            (_start, _end) = (0, _end - _start);
            var read = await _socket.ReceiveAsync(_answers.AsMemory(_end));
            _end += read > 0 ? read : throw new IOException("The server has closed the connection");
        }

        return good;
    }

    /// <summary>Skips one complete answer: a line, and after <c>$LENGTH</c> also that many bytes and a line end.</summary>
    private bool TryPassAnswer(out bool isError)
    {
        var answer = _answers.AsSpan(_start, _end - _start);
        isError = answer.StartsWith("-"u8);
        var length = answer.IndexOf((byte)'\n') + 1;
        if (length > 0 && answer[0] == '$' && Utf8Parser.TryParse(answer[1..], out int bytes, out _) && bytes >= 0)
        {
            length += bytes + 2;
        }

        if (length == 0 || length > answer.Length)
        {
            return false;
        }

        _start += length;
        return true;
    }
}
