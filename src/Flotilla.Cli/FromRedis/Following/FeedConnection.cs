using System.Net.Sockets;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// A connection on which Redis may send messages between its replies. Unlike a <see cref="RedisLink"/> it never reconnects, because
/// messages would be lost unnoticed. One caller at a time.
/// </summary>
/// <param name="stream">An authenticated connection.</param>
/// <param name="address">The server.</param>
/// <param name="timeout">The connection counts as broken if no byte arrives for this long during a call.</param>
/// <param name="retries">Has the clock and the token that ends a call.</param>
internal sealed class FeedConnection(Stream stream, HostPort address, TimeSpan timeout, CopyRetries retries) : IDisposable
{
    private const int ChunkBytes = 64 << 10;
    private readonly RespReplyReader _reader = new();

    /// <summary>Gets everything that arrives. Returns true if it was a message, and false if it is the reply to a command.</summary>
    public Func<RespReply, bool> TakesMessage { get; init; } = static _ => false;

    /// <summary>Sends a command, and returns its reply, which may be an error. A broken connection is a <see cref="Gap"/>.</summary>
    public async Task<RespReply> CallAsync(string words, params byte[][] arguments)
    {
        using var writer = new RespWriter();
        var command = RedisLink.Command(words, arguments);
        writer.WriteArrayHeader(command.Length);
        Array.ForEach(command, word => writer.WriteBulkString(word));
        using var timeLimit = new TimeLimit(timeout, retries.Time, retries.Stop);
        try
        {
            await stream.WriteAsync(writer.Unsent, timeLimit.Token);
            RespReply reply;
            do
            {
                reply = await ReadAsync(timeLimit);
            }
            while (TakesMessage(reply));
            return reply;
        }
        catch (Exception problem) when (problem is IOException or SocketException or OperationCanceledException or RespFormatException)
        {
            retries.Stop.ThrowIfCancellationRequested();
            var reason = problem is OperationCanceledException ? $"no answer for {Readers.Show(timeout)}" : problem.Message;
            throw Gap.Because($"the connection to Redis at {address} broke: {reason.TrimEnd('.')}");
        }
    }

    /// <summary>Closes the connection.</summary>
    public void Dispose()
    {
        stream.Dispose();
        _reader.Dispose();
    }

    private async Task<RespReply> ReadAsync(TimeLimit timeLimit)
    {
        RespReply? reply;
        while (!_reader.TryRead(out reply))
        {
            timeLimit.Restart(timeout);
            var read = await stream.ReadAsync(_reader.FreeSpace(ChunkBytes), timeLimit.Token);
            if (read == 0)
            {
                throw new IOException("Redis closed it");
            }

            _reader.Took(read);
        }

        return reply;
    }
}
