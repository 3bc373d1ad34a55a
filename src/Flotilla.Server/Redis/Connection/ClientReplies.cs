using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>Buffers the replies to one client, counts them, and sends them. Only the client's own task uses this class.</summary>
internal sealed class ClientReplies : IDisposable
{
    /// <summary>
    /// Replies are sent once they reach this size. Smaller amounts may wait for later commands, and are not accounted for.
    /// </summary>
    public const int FlushBytes = 8 << 10;

    private readonly RedisClient _client;
    private readonly RespWriter _replies;
    private readonly RespWriter _discarded; // Takes the replies that CLIENT REPLY has turned off.
    private CommandEntry? _entry; // The command that is being answered; null if it is unknown.
    private bool _isExecuted; // The command that is being answered was neither refused nor queued in a transaction.
    private bool _answersWrite; // An unsent reply belongs to a write. It may hold the only copy of a value that the write has removed.

    public ClientReplies(RedisClient client)
    {
        _client = client;
        _replies = new RespWriter { OnError = OnError };
        _discarded = new RespWriter { OnError = OnError };
    }

    /// <summary>The writer for the reply to the current command.</summary>
    public RespWriter Writer => _client.State.Silence == ReplySilence.None ? _replies : _discarded;

    /// <summary>The writer for what is sent even if replies are turned off, such as pub/sub messages and confirmations.</summary>
    public RespWriter Push => _replies;

    /// <summary>True if replies have been written but not sent.</summary>
    public bool HasUnsent => !_replies.Unsent.IsEmpty;

    /// <summary>Sets the version of RESP, 2 or 3, in which later replies are written.</summary>
    public void UseProtocol(int version)
    {
        _replies.Version = version;
        _discarded.Version = version;
    }

    /// <summary>Marks the start of the reply to a command.</summary>
    /// <param name="entry">The command; null if it is unknown.</param>
    /// <param name="isExecuted">True if the command is neither refused nor queued in a transaction.</param>
    public void Begin(CommandEntry? entry, bool isExecuted = true)
    {
        _entry = entry;
        _isExecuted = isExecuted;
        _answersWrite |= isExecuted && entry?.Data is { IsWrite: true };
    }

    /// <summary>Records that the current reply belongs to a transaction that writes, so that a lack of memory does not drop it.</summary>
    public void NoteWritingTransaction() => _answersWrite = true;

    /// <summary>Marks the end of the reply to a command.</summary>
    public void End()
    {
        _client.Arrival.NoteReply();
        if (_isExecuted)
        {
            _client.Meter.Count(_entry!);
        }
    }

    /// <summary>Sends the replies if they have at least <c>atLeastBytes</c> bytes. Waits if the client does not read.</summary>
    public ValueTask FlushAsync(int atLeastBytes = 1)
    {
        if (!_discarded.Unsent.IsEmpty)
        {
            _discarded.Sent(_discarded.Unsent.Length);
        }

        return _replies.Unsent.Length < atLeastBytes ? default : SendAsync(_replies.Unsent);
    }

    /// <summary>Replies with the value of a record. A long value is sent at once, and not copied.</summary>
    public async ValueTask SendValueAsync(ReadOnlyMemory<byte> value)
    {
        if (value.Length <= RequestMemory.Small)
        {
            Writer.WriteBulkString(value.Span);
            await FlushAsync(RequestMemory.Small);
        }
        else if (_client.State.Silence == ReplySilence.None)
        {
            await FlushAsync();
            await _client.Stream.SendValueAsync(value);
            _client.Trace.Begin(Machine.Current.GetTimestamp());
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _replies.Dispose();
        _discarded.Dispose();
    }

    private async ValueTask SendAsync(ReadOnlyMemory<byte> unsent)
    {
        // The reply to a write had its memory reserved before the write ran, so a lack of memory must not abort the connection now.
        var isReserved = _answersWrite && _client.Memory.Covers(unsent.Length);
        _answersWrite = false;
        var sending = _client.Stream.SendAsync(unsent, isReserved);
        var waitsForClient = !sending.IsCompleted;
        await sending;
        if (waitsForClient)
        {
            _client.Trace.Begin(Machine.Current.GetTimestamp()); // The wait for a slow reader does not make the next command slow.
        }

        _replies.Sent(unsent.Length);
    }

    /// <summary>Counts an error before it is written, and returns the text that the client gets.</summary>
    private string OnError(string error)
    {
        var word = RedisErrors.WordOf(error);

        // This code would make a library resend the whole pipeline, and so repeat its writes. Use a code that no library retries.
        if (RedisErrors.RepeatsPipeline(word) && _client.Arrival.ResendCouldRepeatWrite)
        {
            error = $"UNAVAILABLE{error[word.Length..]}";
            word = "UNAVAILABLE";
        }

        if (error is RedisErrors.TooManyClients || error.EndsWith(RedisErrors.NoMemory, StringComparison.Ordinal))
        {
            _client.Served.Reports?.Refuse(); // The gateway counts all other refusals for the console.
        }

        _client.Server.Metrics.CountError(_client.Ends, word, _entry, _isExecuted);
        _client.Transaction.NoteError(_entry, word, error);
        return error;
    }
}
