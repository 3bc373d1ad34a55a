using System.Buffers;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Threading.Channels;
using Flotilla.Client;

namespace Flotilla.Cli.Bench;

/// <summary>One operation, in the form that the linearizability checker reads.</summary>
/// <param name="Client">Number of the client.</param>
/// <param name="Op">put or get.</param>
/// <param name="Key">The key.</param>
/// <param name="Value">The written value; null for a get.</param>
/// <param name="StartUs">When the request was sent, in microseconds of the machine's monotonic clock, which all processes share.</param>
/// <param name="EndUs">When the answer came.</param>
/// <param name="Outcome">The outcome.</param>
/// <param name="Read">The value that a get returned; null if there was no record.</param>
internal readonly record struct HistoryEntry(
    int Client, string Op, byte[] Key, byte[]? Value, long StartUs, long EndUs, CallOutcome Outcome, ReadOnlyMemory<byte>? Read);

/// <summary>
/// Records every operation as a JSON line, for the linearizability checker:
/// <c>{"client":3,"op":"put","key":"k7","value":"3-12","start_us":…,"end_us":…,"outcome":"ok"}</c>. The outcome is <c>ok</c>,
/// <c>fail</c> (certainly had no effect) or <c>unknown</c>; a get that is ok has <c>read</c>, null if there was nothing.
/// Clients pass entries through a bounded queue, so that a slow disk slows the run instead of filling the memory.
/// </summary>
internal sealed class HistoryWriter : IAsyncDisposable
{
    private const int FlushBytes = 32 << 10;

    private readonly Channel<HistoryEntry> _queue = Channel.CreateBounded<HistoryEntry>(
        new BoundedChannelOptions(16_384) { SingleReader = true });
    private readonly FileStream _file;
    private readonly Task _writing;

    /// <summary>Creates the file, or replaces an old one.</summary>
    public HistoryWriter(string path)
    {
        _file = new FileStream(path, FileMode.Create, FileAccess.Write, FileShare.Read, 1 << 16);
        _writing = Task.Run(WriteAsync);
    }

    /// <summary>Adds an operation.</summary>
    public ValueTask AddAsync(in HistoryEntry entry) => _queue.Writer.WriteAsync(entry);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        _queue.Writer.Complete();
        await _writing;
        await _file.DisposeAsync();
    }

    private async Task WriteAsync()
    {
        var buffer = new ArrayBufferWriter<byte>(1 << 16);
        await using var json = new Utf8JsonWriter(buffer, new JsonWriterOptions { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping });
        await foreach (var entry in _queue.Reader.ReadAllAsync())
        {
            Encode(json, entry);
            json.Flush();
            json.Reset();
            buffer.Write("\n"u8);

            // Collect lines while more entries are waiting, so that the file is written in large blocks.
            if (buffer.WrittenCount > FlushBytes || !_queue.Reader.TryPeek(out _))
            {
                await _file.WriteAsync(buffer.WrittenMemory);
                buffer.ResetWrittenCount();
            }
        }
    }

    private static void Encode(Utf8JsonWriter json, in HistoryEntry entry)
    {
        json.WriteStartObject();
        json.WriteNumber("client", entry.Client);
        json.WriteString("op", entry.Op);
        json.WriteString("key", entry.Key);
        if (entry.Value is { } value)
        {
            json.WriteString("value", value);
        }

        json.WriteNumber("start_us", entry.StartUs);
        json.WriteNumber("end_us", entry.EndUs);
        var isAnsweredGet = entry.Value is null && (entry.Outcome is CallOutcome.Ok or CallOutcome.NotFound);
        json.WriteString("outcome", entry.Outcome switch
        {
            CallOutcome.Ok => "ok",
            CallOutcome.NotFound when isAnsweredGet => "ok",
            CallOutcome.Unknown => "unknown",
            _ => "fail",
        });
        if (isAnsweredGet)
        {
            if (entry.Read is { } read)
            {
                // A value from another writer may be binary. The checker only compares values, so an escaped form will do.
                json.WriteString("read", Encoding.UTF8.GetString(read.Span));
            }
            else
            {
                json.WriteNull("read");
            }
        }

        json.WriteEndObject();
    }
}
