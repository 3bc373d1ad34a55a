using System.Buffers;
using System.Globalization;
using System.IO.Pipelines;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts.Http;
using Flotilla.Node;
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

    /// <summary>About how many bytes the buffers of a connection hold while its client does not read.</summary>
    private const int BufferedBytes = 96 << 10;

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
        _ = ServerSentEvents.Write(events, exchange.Headers["Last-Event-ID"].ToString(), "refused"u8, json.Written);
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
        request = new WatchRequest(default, null);
        form = default;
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
        if (borrowedFile is null && exchange.Connection is not null)
        {
            await exchange.Fail(Problems.Overloaded, "This node has no file descriptor for another watch (ulimit -n). Try another node.");
            return;
        }

        PipeWriter? output = null;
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
            output = await exchange.Begin(200, "text/event-stream");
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
            if (!exchange.ClientIsGone && !IsClosed(output))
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

    /// <summary>The server closes the output of a broken connection a moment before it reports that the client is gone.</summary>
    private static bool IsClosed(PipeWriter? output) =>
        output?.FlushAsync().AsTask() is { IsCompletedSuccessfully: true } flushed && flushed.Result.IsCompleted;

    /// <summary>Sends events, with heartbeats between them, until the stream ends, the client disconnects or the process stops.</summary>
    /// <returns>
    /// False if the connection is closed, or an event found no memory. The stream's cursor may then be past what the client has got, and
    /// must not be sent: the client continues with the last one that it got.
    /// </returns>
    private static async Task<bool> Send(HttpExchange exchange, IWatchStream stream, Form form, PipeWriter output, CancellationToken ended)
    {
        var heartbeats = new HeartbeatSchedule(form.Heartbeat);
        heartbeats.Advance();
        ServerSentEvents.WriteHeartbeat(output, stream);
        while (!ended.IsCancellationRequested)
        {
            if (stream.TryTake() is { } first)
            {
                // Write the events that are ready, until there are enough bytes for a flush.
                var written = 0L;
                var next = first;
                while (next is not null)
                {
                    if (await ServerSentEvents.TryWriteChange(exchange, output, next, form.HasValues) is not { } bytes)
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

            if (heartbeats.IsDue)
            {
                heartbeats.Advance();
                ServerSentEvents.WriteHeartbeat(output, stream);
            }

            if (!await TryFlush(exchange, output))
            {
                return false;
            }

            await stream.WaitAsync(heartbeats.TimeLeft, ended);
        }

        return true;
    }

    /// <summary>
    /// Sends what was written, and waits if the client does not read. False if the connection is closed. The unsent bytes of a waiting
    /// watch count as the memory of requests, so thousands of stalled clients are disconnected before they exhaust the heap.
    /// </summary>
    private static async ValueTask<bool> TryFlush(HttpExchange exchange, PipeWriter output)
    {
        // The end of the watch does not cancel the flush. Data on its way to a connected client is still sent.
        var flushing = output.FlushAsync(CancellationToken.None);
        if (flushing.IsCompleted)
        {
            return !(await flushing).IsCompleted;
        }

        if (!exchange.Permit.TryHold(BufferedBytes, isForWatch: true))
        {
            exchange.Abort();
        }

        using var unread = exchange.AwaitClient();
        var flushed = await flushing;
        exchange.Permit.Release();
        return !flushed.IsCompleted;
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
        ServerSentEvents.Write(output, cursor, "mode"u8, json.Written);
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
                "The events after the cursor are no longer available, because the client read too slowly or the data was restored. "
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
        ServerSentEvents.Write(output, cursor, "cut"u8, json.Written);
        LogCut(logger, reason);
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
