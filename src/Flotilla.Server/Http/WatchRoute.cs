using System.Buffers;
using System.Globalization;
using System.IO.Pipelines;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.State.Watching;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Http;

/// <summary>
/// <c>GET /watch?prefix=&amp;from=</c>: changes as server-sent events (docs/clients/watch.md). Events that a slow client has not read
/// wait in the shards, not here.
/// </summary>
/// <param name="watches">Provides the changes.</param>
/// <param name="options">Limits.</param>
/// <param name="logger">Logs how watches ended.</param>
/// <param name="stopping">Cancelled when every client must use another node.</param>
internal sealed partial class WatchRoute(IWatches watches, HttpServerOptions options, ILogger logger, CancellationToken stopping)
{
    /// <summary>Bytes to write before a flush. Nothing more is written while the client does not read.</summary>
    private const int FlushBytes = 32 << 10;

    /// <summary>About how many bytes the name, the field names and the line ends add to an event.</summary>
    private const int EventOverheadBytes = 32;

    /// <summary>
    /// True if the client is a browser's <c>EventSource</c>. It gives up for good on any status but 200, and connects again after
    /// a stream that ends (HTML standard, section 9.2).
    /// </summary>
    public static bool IsForEventSource(HttpExchange exchange) =>
        exchange.Verb == Verbs.Get && exchange.Headers.Accept.ToString().Contains("text/event-stream", StringComparison.OrdinalIgnoreCase);

    /// <summary>Tells an <c>EventSource</c> why the watch can't begin yet, and asks it to try again in a second.</summary>
    public static Task Refuse(HttpExchange exchange, Problem document)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        var events = new ArrayBufferWriter<byte>();
        events.Write("retry: 1000\n"u8);
        var json = JsonScratch.Begin(out var writer);
        JsonSerializer.Serialize(writer, document, DocumentsJson.Default.Problem);

        // Repeat the client's last cursor: after an event without one it might forget the cursor.
        _ = Write(events, exchange.Headers["Last-Event-ID"].ToString(), "refused"u8, json.Written);
        return exchange.Send(200, "text/event-stream", events.WrittenSpan);
    }

    /// <summary>Answers a request.</summary>
    public Task Stream(HttpExchange exchange, RequestTarget target) =>
        TryRequest(exchange, target, out var request, out var form) is { } problem
            ? exchange.Fail(Problems.BadRequest, problem)
            : Stream(exchange, request, form);

    // Parses the query. Like TryForm, it returns null, or the error for the client.
    private string? TryRequest(HttpExchange exchange, RequestTarget target, out WatchRequest request, out Form form)
    {
        const Parameters known = Parameters.Key | Parameters.KeyBase64 | Parameters.Prefix | Parameters.From | Parameters.Forward
            | Parameters.Values | Parameters.HeartbeatSeconds;
        (request, form) = (new WatchRequest(default, null), default);
        if (!QueryParameters.TryParse(target.Query, known, strict: true, out var query, out var problem)
            || (problem = CallParameters.TryParse(exchange, query, options, out var call)) is not null
            || (problem = TryForm(query, out form)) is not null)
        {
            return problem;
        }

        var filters = (query.Has(Parameters.Key) ? 1 : 0) + (query.Has(Parameters.KeyBase64) ? 1 : 0)
            + (query.Has(Parameters.Prefix) ? 1 : 0);
        if (filters > 1)
        {
            return "Only one of key, keyBase64 and prefix can be watched.";
        }

        byte[] bytes;
        var percentEncoded = query.Has(Parameters.Key) ? query.Key : query.Prefix;
        var isDecoded = query.Has(Parameters.KeyBase64)
            ? PercentEncoding.TryDecodeBase64(query.KeyBase64, out bytes)
            : PercentEncoding.TryDecode(percentEncoded, plusIsSpace: true, out bytes);
        if (!isDecoded)
        {
            return "The key or prefix is not encoded as it should be: a % must be followed by two hex digits, and keyBase64 "
                + "must be base64.";
        }

        var isKey = query.Has(Parameters.Key) || query.Has(Parameters.KeyBase64);
        if (isKey && bytes.Length == 0)
        {
            return "A key can't be empty. To watch all records, leave out the key.";
        }

        if (bytes.Length > ReplicaOptions.LongestKeyBytes)
        {
            return "The key or prefix is longer than any key may be.";
        }

        if (!PercentEncoding.TryDecode(query.From, plusIsSpace: false, out var given))
        {
            return "\"from\" must be a cursor from an earlier watch.";
        }

        // When a browser connects again, it repeats its first address and sends its latest cursor in the header.
        var from = exchange.Headers["Last-Event-ID"] is [{ Length: > 0 } last] ? last : Encoding.Latin1.GetString(given);
        request = new WatchRequest(new EventFilter(bytes, isKey), from.Length == 0 ? null : from, call.Forward) { Caller = call.Caller };
        return null;
    }

    private string? TryForm(in QueryParameters query, out Form form)
    {
        form = new Form(HasValues: query.Values is not "false", options.WatchHeartbeat);
        if (query.Has(Parameters.Values) && query.Values is not ("true" or "false"))
        {
            return "\"values\" is true or false.";
        }

        if (query.Has(Parameters.HeartbeatSeconds))
        {
            if (!double.TryParse(query.HeartbeatSeconds, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var seconds)
                || seconds is not (>= 0.1 and <= 5))
            {
                return "\"heartbeatSeconds\" is a number from 0.1 to 5.";
            }

            form = form with { Heartbeat = TimeSpan.FromSeconds(seconds) };
        }

        return null;
    }

    private async Task Stream(HttpExchange exchange, WatchRequest request, Form form)
    {
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(stopping, exchange.Gone);

        // Watches have a limit of their own, so they do not use up the limits on requests and connections.
        using var borrowedFile = exchange.Connection?.TryBorrowFile();
        exchange.Permit.Pause();
        try
        {
            var opening = await watches.OpenAsync(request, ended.Token);
            if (opening.Stream is null)
            {
                // A client that leaves cancels the opening, which is no failure of the cluster.
                exchange.Gone.ThrowIfCancellationRequested();
                await Refuse(exchange, opening);
                return;
            }

            await using var stream = opening.Stream;
            exchange.ResponseHeaders.CacheControl = "no-store";
            exchange.ResponseHeaders["X-Accel-Buffering"] = "no";
            var output = await exchange.Begin(200, "text/event-stream");
            output.Write("retry: 500\n"u8);
            if (await Send(exchange, stream, form, output, ended.Token) && !exchange.ClientIsGone)
            {
                WriteLastEvent(output, stream);
                await output.FlushAsync(exchange.Gone);
            }
        }
        catch (OperationCanceledException) when (exchange.ClientIsGone)
        {
            // The normal end of a watch.
        }
        catch (Exception e)
        {
            if (!exchange.ClientIsGone)
            {
                LogBroken(logger, e);
            }

            exchange.Abort();
        }
        finally
        {
            exchange.Permit.Resume();
        }
    }

    /// <summary>Sends events, with heartbeats between them, until the stream ends, the client disconnects or the process stops.</summary>
    /// <returns>
    /// False if an event found no memory. The stream's cursor is then past this event, and must not be sent: the client
    /// continues with the last one that it got.
    /// </returns>
    private static async Task<bool> Send(HttpExchange exchange, IWatchStream stream, Form form, PipeWriter output, CancellationToken ended)
    {
        var beatAt = Machine.Current.GetTimestamp();
        Heartbeat(output, stream);
        while (!ended.IsCancellationRequested)
        {
            if (stream.TryTake() is { } first)
            {
                // Write the events that are ready, until there are enough bytes for a flush.
                var written = 0L;
                var next = first;
                while (next is not null)
                {
                    if (await TryWrite(exchange, output, next, form) is not { } bytes)
                    {
                        return false;
                    }

                    written += bytes;
                    next = written < FlushBytes ? stream.TryTake() : null;
                }
            }
            else if (stream.End != WatchEnd.None)
            {
                break;
            }

            if (Machine.Current.GetElapsedTime(beatAt) >= form.Heartbeat)
            {
                beatAt = Machine.Current.GetTimestamp();
                Heartbeat(output, stream);
            }

            // Only the wait is cancelled. Data on its way to a connected client is still sent.
            if ((await output.FlushAsync(CancellationToken.None)).IsCompleted)
            {
                break;
            }

            var timeout = form.Heartbeat - Machine.Current.GetElapsedTime(beatAt);
            if (timeout > TimeSpan.Zero)
            {
                await WaitAsync(stream, timeout, ended);
            }
        }

        return true;
    }

    private static async ValueTask WaitAsync(IWatchStream stream, TimeSpan timeout, CancellationToken ended)
    {
        try
        {
            await stream.WaitAsync(timeout, ended);
        }
        catch (OperationCanceledException) when (ended.IsCancellationRequested)
        {
            // The watch has ended, which the loop in Send notices.
        }
    }

    private static Task Refuse(HttpExchange exchange, WatchOpening opening)
    {
        var kind = opening.Outcome switch
        {
            WatchOutcome.BadCursor => Problems.BadRequest,
            WatchOutcome.Compacted => Problems.Compacted,
            WatchOutcome.NoQuorum => Problems.NoQuorum,
            WatchOutcome.NotLeader => Problems.NotLeader,
            WatchOutcome.Overloaded => Problems.Overloaded,
            WatchOutcome.UnsupportedInMode => Problems.UnsupportedInMode,
            WatchOutcome.Forbidden => Problems.Forbidden,
            _ => Problems.Internal,
        };
        return exchange.Fail(
            kind,
            Problems.Document(
                kind, opening.Detail, kind == Problems.NotLeader ? new LeaderHint(opening.Leader.Value, opening.LeaderHttp) : null));
    }

    /// <summary>Writes a change. Returns about how many bytes that took, or null if there was no memory for it.</summary>
    private static async ValueTask<long?> TryWrite(HttpExchange exchange, PipeWriter output, WatchEvent read, Form form)
    {
        if ((form.HasValues ? read.Encodings?.WithValue : read.Encodings?.WithDigest) is { } encoded)
        {
            return Write(output, read.Cursor, NameOf(read.Kind), encoded);
        }

        var value = ShownValue.Of(read.Value);
        if (!form.HasValues || value.Bytes.Length <= RequestMemory.Small)
        {
            return EncodeAndWrite(output, read, value, form);
        }

        // A value with a Type is a hash or collection that was converted to JSON. Unlike a string it is a copy, so it needs reserved
        // memory.
        var hasMemory = value.Type is null || exchange.Permit.TryHold(value.Bytes.Length, isForAnswer: true);
        return hasMemory ? await WriteLong(exchange, output, read, value) : null;
    }

    // Writes an event with a long value in chunks, at the speed of the client. The event is a put, because only puts have values.
    private static async ValueTask<long> WriteLong(HttpExchange exchange, PipeWriter output, WatchEvent read, ShownValue value)
    {
        BeginEvent(output, read.Cursor, "put"u8);
        using (exchange.AwaitClient())
        {
            await LongRecord.OfJson(read.Key.Span, value, read.Version.ToString()).WriteAsync(output);
        }

        output.Write("\n\n"u8);
        exchange.Permit.Release();
        return value.Bytes.Length;
    }

    private static int EncodeAndWrite(PipeWriter output, WatchEvent read, in ShownValue value, Form form)
    {
        var json = JsonScratch.Begin(out var writer);
        if (read.Kind == ShardEventKind.Put && form.HasValues)
        {
            RecordAnswers.WriteRecord(writer, read.Key.Span, value, read.Version.ToString());
        }
        else
        {
            writer.WriteStartObject();
            RecordAnswers.WriteKey(writer, read.Key.Span);
            if (read.Kind == ShardEventKind.Put)
            {
                writer.WriteString("digest"u8, ValueDigest.Of(value.Bytes.Span));
                if (value.Type is not null)
                {
                    writer.WriteString("type"u8, value.Type);
                }
            }

            writer.WriteString("version"u8, read.Version.ToString());
            writer.WriteEndObject();
        }

        var data = json.Written;
        if (form.HasValues)
        {
            read.Encodings?.WithValue = data.ToArray();
        }
        else
        {
            read.Encodings?.WithDigest = data.ToArray();
        }

        return Write(output, read.Cursor, NameOf(read.Kind), data);
    }

    private static ReadOnlySpan<byte> NameOf(ShardEventKind kind) => kind switch
    {
        ShardEventKind.Put => "put"u8,
        ShardEventKind.Delete => "delete"u8,
        _ => "expire"u8,
    };

    private static void Heartbeat(PipeWriter output, IWatchStream stream)
    {
        var cursor = stream.Cursor;
        var json = JsonScratch.Begin(out var writer);
        writer.WriteStartObject();
        writer.WriteString("cursor"u8, cursor);
        writer.WriteStartArray("leaderless"u8);
        foreach (var shard in stream.Leaderless)
        {
            writer.WriteNumberValue(shard.Value);
        }

        writer.WriteEndArray();
        writer.WriteEndObject();
        Write(output, cursor, "heartbeat"u8, json.Written);
    }

    private void WriteLastEvent(PipeWriter output, IWatchStream stream)
    {
        if (stream.End == WatchEnd.Mode)
        {
            WriteModeEvent(output, stream);
        }
        else
        {
            WriteCutEvent(output, stream);
        }
    }

    private void WriteModeEvent(PipeWriter output, IWatchStream stream)
    {
        var cursor = stream.Cursor;
        var json = JsonScratch.Begin(out var writer);
        writer.WriteStartObject();
        writer.WriteNumber("shard"u8, stream.EndShard.Value);
        writer.WriteString("cursor"u8, cursor);
        writer.WriteString(
            "detail"u8,
            $"Shard {stream.EndShard} was switched to mode quorum or async, which has no events. "
            + "After a switch back to raft, sync or chain, continue with the cursor: you then get the latest change of each record.");
        writer.WriteEndObject();
        Write(output, cursor, "mode"u8, json.Written);
        LogCut(logger, "mode");
    }

    // The event "cut" tells the client why the server has ended the watch, and how to continue.
    private void WriteCutEvent(PipeWriter output, IWatchStream stream)
    {
        var cursor = stream.Cursor;
        var (reason, detail) = stream.End switch
        {
            WatchEnd.Slow => (
                "slow",
                "The client read too slowly, and events after its cursor have been deleted. "
                + "Read the records again, then watch without a cursor."),
            WatchEnd.Forbidden => ("forbidden", "The permission to read these records has expired or was revoked."),
            WatchEnd.Failed => ("failed", "This node has an internal error; its log has the details. "
                + "Continue with the cursor at another node."),
            _ => ("stopping", "This node is stopping. Continue with the cursor at another node."),
        };
        var json = JsonScratch.Begin(out var writer);
        writer.WriteStartObject();
        writer.WriteString("reason"u8, reason);
        writer.WriteString("cursor"u8, cursor);
        writer.WriteString("detail"u8, detail);
        writer.WriteEndObject();
        Write(output, cursor, "cut"u8, json.Written);
        LogCut(logger, reason);
    }

    // JSON has no line breaks outside of escapes, so each field is one line.
    private static int Write(IBufferWriter<byte> output, string cursor, ReadOnlySpan<byte> name, ReadOnlySpan<byte> data)
    {
        BeginEvent(output, cursor, name);
        output.Write(data);
        output.Write("\n\n"u8);
        return cursor.Length + data.Length + EventOverheadBytes;
    }

    private static void BeginEvent(IBufferWriter<byte> output, string cursor, ReadOnlySpan<byte> name)
    {
        if (cursor.Length > 0)
        {
            output.Write("id: "u8);
            Encoding.ASCII.GetBytes(cursor, output);
            output.Write("\n"u8);
        }

        output.Write("event: "u8);
        output.Write(name);
        output.Write("\ndata: "u8);
    }

    [LoggerMessage(
        1014, LogLevel.Error,
        "Internal error in a watch: the client was disconnected and can continue at another node. Please report it with this line.")]
    private static partial void LogBroken(ILogger logger, Exception exception);

    [LoggerMessage(1015, LogLevel.Information, "A watch was ended ({Reason}). The client was told whether "
        + "to continue with its cursor or to start again.")]
    private static partial void LogCut(ILogger logger, string reason);

    /// <summary>What the client wants in its stream.</summary>
    private readonly record struct Form(bool HasValues, TimeSpan Heartbeat);
}
