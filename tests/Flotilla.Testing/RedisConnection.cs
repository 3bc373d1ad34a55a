using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Machines;
using Flotilla.Machines.Sockets;
using Flotilla.Wire.Resp;

namespace Flotilla.Testing;

/// <summary>A client that sends Redis commands on one connection, and reads whatever comes.</summary>
public sealed class RedisConnection : IDisposable
{
    private readonly RespReplyReader _replies = new();
    private readonly LoopSocket _socket;
    private readonly TimeSpan _timeout;
    private Stream _stream;

    private RedisConnection(LoopSocket socket, TimeSpan timeout) => (_socket, _stream, _timeout) = (socket, socket, timeout);

    /// <summary>Connects to a port of this machine.</summary>
    /// <param name="port">The port.</param>
    /// <param name="protocol">The version of the protocol, 2 or 3.</param>
    public static Task<RedisConnection> OpenAsync(int port, int protocol = 2) => OpenAsync(new HostPort("127.0.0.1", port), protocol);

    /// <summary>Connects to any address, also in the simulator. Each wait ends after <paramref name="timeout"/>, or a minute.</summary>
    public static async Task<RedisConnection> OpenAsync(HostPort address, int protocol = 2, TimeSpan? timeout = null)
    {
        var limit = timeout ?? TimeSpan.FromMinutes(1);
        var socket = await Machine.Current.ConnectAsync(address, limit);
        var connection = new RedisConnection(Machine.Current.SharedLoops.Next().Add(socket), limit);
        if (protocol != 2)
        {
            _ = await connection.CallAsync("HELLO", $"{protocol}");
        }

        return connection;
    }

    /// <summary>Connects with TLS, and trusts one CA.</summary>
    public static async Task<RedisConnection> OpenTlsAsync(int port, TestCertificates certificates)
    {
        ArgumentNullException.ThrowIfNull(certificates);
        _ = certificates.Client(); // Writes the file of the CA.
        var connection = await OpenAsync(port);
        var tls = new SslStream(connection._stream);
        using var authority = X509CertificateLoader.LoadCertificateFromFile(certificates.AuthorityFile);
        await tls.AuthenticateAsClientAsync(new SslClientAuthenticationOptions
        {
            TargetHost = "127.0.0.1",
            CertificateChainPolicy = new X509ChainPolicy
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                RevocationMode = X509RevocationMode.NoCheck,
                CustomTrustStore = { authority },
            },
        });
        await Task.Yield();
        connection._stream = tls;
        return connection;
    }

    /// <summary>A command as a client sends it.</summary>
    public static string Encode(params string[] command)
    {
        ArgumentNullException.ThrowIfNull(command);
        var words = string.Concat(command.Select(static word => $"${Encoding.UTF8.GetByteCount(word)}\r\n{word}\r\n"));
        return $"*{command.Length}\r\n{words}";
    }

    /// <summary>Sends a command. Its reply waits to be read.</summary>
    public Task SendAsync(params string[] command) => WriteAsync(Encode(command));

    /// <summary>Sends any text.</summary>
    public async Task WriteAsync(string text)
    {
        await _stream.WriteAsync(Encoding.UTF8.GetBytes(text)).AsTask().Within(_timeout);
        await Task.Yield(); // The caller must not continue on the loop.
    }

    /// <summary>Tells the server that nothing more follows.</summary>
    public void EndSending() => _socket.EndWriting();

    /// <summary>The next reply or message as <see cref="RespReply.ToString"/> writes it; null if the connection has ended.</summary>
    public async Task<string?> ReadAsync()
    {
        RespReply? reply;
        while (!_replies.TryRead(out reply))
        {
            int count;
            try
            {
                count = await _stream.ReadAsync(_replies.FreeSpace(16 << 10)).AsTask().Within(_timeout);
            }
            catch (IOException)
            {
                return null; // The other side has closed the connection.
            }
            finally
            {
                await Task.Yield();
            }

            if (count == 0)
            {
                return null;
            }

            _replies.Took(count);
        }

        return reply.ToString();
    }

    /// <summary>Sends a command, and reads the next reply.</summary>
    public async Task<string?> CallAsync(params string[] command)
    {
        await SendAsync(command);
        return await ReadAsync();
    }

    /// <summary>The strings in a reply without spaces, such as the cursor and the keys of <c>*[$5 *[$a $b]]</c>.</summary>
    public async Task<string[]> CallWordsAsync(string command)
    {
        ArgumentNullException.ThrowIfNull(command);
        var reply = await CallAsync(command.Split(' '));
        return reply is ['*', ..] ? reply.Split(['*', '[', ']', '$', ' '], StringSplitOptions.RemoveEmptyEntries)
            : throw new InvalidOperationException($"{command} was answered {reply}");
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _stream.Dispose();
        _socket.Dispose();
        _replies.Dispose();
    }
}
