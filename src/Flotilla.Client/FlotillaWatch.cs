using System.Runtime.CompilerServices;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>A change to a record, as reported by a <c>FlotillaWatch</c>.</summary>
/// <param name="Kind"><c>put</c>, <c>delete</c> or <c>expire</c>.</param>
/// <param name="Record">The key and the version; for a put also the value.</param>
/// <param name="Cursor">The position after this change, from which a watch can resume.</param>
public sealed record WatchedChange(string Kind, RecordDocument Record, string Cursor);

/// <summary>The exception that is thrown when a watch cannot continue.</summary>
/// <param name="outcome"><see cref="CallOutcome.Failed"/>, or <see cref="CallOutcome.Unavailable"/> if no endpoint served the
/// watch within the client's timeout.</param>
/// <param name="error">The reason. The code <c>compacted</c> means that the cursor is too old. <c>unsupported_in_mode</c> means that a
/// shard is in <c>quorum</c> or <c>async</c> mode; the cursor works again once the shard is in another mode.</param>
public sealed class WatchEndedException(CallOutcome outcome, CallError error) : Exception(error?.Message)
{
    /// <summary>
    /// Gets the outcome: <c>Unavailable</c> if no endpoint served the watch within the client's timeout, and otherwise <c>Failed</c>.
    /// </summary>
    public CallOutcome Outcome => outcome;

    /// <summary>Gets the reason why the watch cannot continue.</summary>
    public CallError Error => error;
}

/// <summary>
/// A stream of the changes to a key or key prefix. If the connection breaks, is silent for 15 seconds, or leads to a node that is
/// partitioned from the cluster, the watch resumes from its cursor at the next endpoint, so no change is missed or repeated. The watch
/// fails if no endpoint serves it within <see cref="FlotillaClientOptions.Timeout"/>. Not thread-safe: use one reader at a time.
/// </summary>
public sealed class FlotillaWatch : IDisposable
{
    // The group in which watches wait for a connection. No ordinary call is in it, so watches that wait for a leader delay no call.
    private static readonly RequestGroup OpeningWatches = new(ulong.MaxValue, IsWrite: false, IsSimple: true);

    private readonly FlotillaClientOptions _options;
    private readonly string _query;
    private readonly HttpClient _http;
    private readonly ConnectionLimit? _limit;
    private readonly TimeProvider _time;
    private int _endpointIndex; // Only grows. It selects an endpoint modulo the number of endpoints.

    private FlotillaWatch(FlotillaClientOptions options, string query, string? from, HttpClient? http = null, ConnectionLimit? limit = null)
    {
        ArgumentNullException.ThrowIfNull(options);
        _options = options;
        _time = options.TimeProvider;
        _query = query;
        Cursor = from;
        _http = http ?? NewHttpClient(options);
        _limit = limit;
    }

    /// <summary>
    /// Gets the current position, from which another watch can resume. If the watch started without a cursor, the position is null until
    /// the first response arrives.
    /// </summary>
    public string? Cursor { get; private set; }

    /// <summary>
    /// Creates a watch for all keys that start with the prefix; an empty prefix matches every key. The watch resumes from the cursor
    /// <paramref name="from"/>, or reports only new changes if that is null.
    /// </summary>
    public static FlotillaWatch Prefix(FlotillaClientOptions options, ReadOnlySpan<byte> prefix, string? from = null) =>
        new(options, "prefix=" + Escaped(prefix), from);

    /// <summary>
    /// Creates a watch for one key. The watch resumes from the cursor <paramref name="from"/>, or reports only new changes if that is null.
    /// </summary>
    public static FlotillaWatch Key(FlotillaClientOptions options, ReadOnlySpan<byte> key, string? from = null) =>
        new(options, "key=" + Escaped(key), from);

    /// <summary>Returns the changes as they happen, until the token is cancelled.</summary>
    /// <exception cref="WatchEndedException">The watch can't continue.</exception>
    /// <exception cref="OperationCanceledException">The token was cancelled.</exception>
    public async IAsyncEnumerable<WatchedChange> ReadAsync([EnumeratorCancellation] CancellationToken cancel = default)
    {
        await foreach (var (change, _) in ReadWithHeartbeatsAsync(cancel))
        {
            if (change is not null)
            {
                yield return change;
            }
        }
    }

    /// <summary>Closes the connection.</summary>
    public void Dispose() => _http.Dispose();

    /// <summary>An HTTP client that several watches can share.</summary>
    internal static HttpClient NewHttpClient(FlotillaClientOptions options) =>
        DirectHttp.Client(options.ConnectTimeout, Timeout.InfiniteTimeSpan, options.Credentials, options.TimeProvider);

    /// <summary>
    /// Watches all keys with a prefix. The watch counts against the client's connection limit until a node has accepted it. It shares
    /// <paramref name="http"/> with other watches, so it needs no <see cref="Dispose"/>.
    /// </summary>
    internal static FlotillaWatch Prefix(
        FlotillaClient client, HttpClient http, ReadOnlySpan<byte> prefix, FlotillaWatchOptions watchOptions)
    {
        var options = client.Options;
        var query = $"prefix={Escaped(prefix)}{(watchOptions.WithoutValues ? "&values=false" : "")}";
        if (watchOptions.Heartbeat is { } beat)
        {
            options = options with { WatchSilence = TimeSpan.FromSeconds(3 * Math.Min(beat.TotalSeconds, 60)) };
            query += FormattableString.Invariant($"&heartbeatSeconds={beat.TotalSeconds:0.###}");
        }

        return new FlotillaWatch(options, query, watchOptions.From, http, client.Limit);
    }

    /// <summary>Returns changes and heartbeats. A heartbeat has a null change, and says whether all shards deliver them.</summary>
    internal async IAsyncEnumerable<(WatchedChange? Change, bool IsCurrent)> ReadWithHeartbeatsAsync(
        [EnumeratorCancellation] CancellationToken cancel)
    {
        var began = _time.GetTimestamp();
        var retryPolicy = new WatchRetryPolicy(_options);
        while (true)
        {
            var (reader, error) = await ConnectAsync(_endpointIndex, cancel);
            var probedIndex = _endpointIndex;
            Task<bool>? probe = null;
            using (reader)
            {
                while (reader is not null && await ReadEventAsync(reader, cancel) is { } reported)
                {
                    Cursor = reported.Id ?? Cursor;
                    if (FatalErrorIn(reported) is { } end)
                    {
                        throw end;
                    }

                    if (reported.Event is "put" or "delete" or "expire" && ParseRecord(reported.Data) is { } record)
                    {
                        yield return (new WatchedChange(reported.Event, record, Cursor!), false);
                    }

                    var isHeartbeat = reported.Event == "heartbeat";
                    var allShardsHaveLeader = isHeartbeat && reported.Data.Contains("\"leaderless\":[]", StringComparison.Ordinal);
                    retryPolicy.Heard(_time.GetElapsedTime(began), isLed: isHeartbeat ? allShardsHaveLeader : null);
                    if (isHeartbeat)
                    {
                        // No other endpoint would help with a shard that can't write, so the retry policy does not learn of it.
                        yield return (null, allShardsHaveLeader && !reported.Data.Contains("\"overdue\":", StringComparison.Ordinal));
                    }

                    // A node that keeps reporting shards without a leader may be partitioned from the cluster. So other endpoints are
                    // probed in the background, one at a time, and the watch moves to the first one that can serve it.
                    if (probe is { IsCompleted: true } && await probe)
                    {
                        _endpointIndex = probedIndex - 1; // The increment before the next connection then selects the probed endpoint.
                        break;
                    }

                    var isProbing = probe is { IsCompleted: false };
                    if (!isProbing && retryPolicy.TriesAnother(_time.GetElapsedTime(began)))
                    {
                        probedIndex = NextIndexToProbe(probedIndex);
                        probe = CanServeAsync(probedIndex, cancel);
                    }
                }
            }

            error ??= new CallError("broken_connection", "the watch was disconnected", 0);
            if (retryPolicy.Lost(_time.GetElapsedTime(began), error) is { } finalFailure)
            {
                throw finalFailure;
            }

            _endpointIndex++;
            await Task.Delay(retryPolicy.Pause, _time, cancel);
        }
    }

    /// <summary>The error if the node reports that the watch cannot continue at any endpoint; else null.</summary>
    private static WatchEndedException? FatalErrorIn((string? Id, string Event, string Data) reported) => reported.Event switch
    {
        "cut" when reported.Data.Contains("\"reason\":\"slow\"", StringComparison.Ordinal) => new WatchEndedException(
            CallOutcome.Failed, new CallError("compacted", "the watch fell behind, and the changes it needs are no longer kept", 200)),
        "mode" => new WatchEndedException(
            CallOutcome.Failed,
            new CallError(
                "unsupported_in_mode",
                "a shard was switched to mode quorum or async, which has no watches; resume from the cursor once the mode is changed back",
                200)),
        _ => null,
    };

    private static RecordDocument? ParseRecord(string data)
    {
        try
        {
            return JsonSerializer.Deserialize(data, DocumentsJson.Default.RecordDocument);
        }
        catch (JsonException garbled)
        {
            var error = new CallError("bad_answer", $"an event of the watch can't be read: {garbled.Message}", 200);
            throw new WatchEndedException(CallOutcome.Failed, error);
        }
    }

    // Percent-encodes every byte: each pair of hex digits becomes the three characters %XX.
    private static string Escaped(ReadOnlySpan<byte> bytes)
    {
        var hex = Convert.ToHexString(bytes);
        return string.Create(bytes.Length * 3, hex, static (to, hex) =>
        {
            var written = 0;
            for (var i = 0; i < hex.Length; i += 2)
            {
                to[written++] = '%';
                to[written++] = hex[i];
                to[written++] = hex[i + 1];
            }
        });
    }

    /// <summary>The index after the one that was probed last. It skips the endpoint that the watch is using.</summary>
    private int NextIndexToProbe(int probedIndex)
    {
        var next = probedIndex + 1;
        var isInUse = (next - _endpointIndex) % _options.Endpoints.Count == 0;
        return isInUse ? next + 1 : next;
    }

    /// <summary>Tests whether another endpoint could serve this watch, while the current stream stays open.</summary>
    private async Task<bool> CanServeAsync(int index, CancellationToken cancel)
    {
        try
        {
            using var reader = (await ConnectAsync(index, cancel)).Reader;
            return reader is not null;
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            return false; // The watch has ended, so nobody awaits this task.
        }
    }

    private async Task<(StreamReader? Reader, CallError? Error)> ConnectAsync(int index, CancellationToken cancel)
    {
        using var permit = _limit is null ? null : await _limit.AcquireAsync(OpeningWatches, _options.Timeout, cancel);
        cancel.ThrowIfCancellationRequested();
        return _limit is not null && permit is null
            ? (null, new CallError("timeout", "the watch waited too long behind other watches that were not accepted yet", 0))
            : await OpenAsync(_options.Endpoints[index % _options.Endpoints.Count], cancel);
    }

    private async Task<(StreamReader? Reader, CallError? Error)> OpenAsync(HostPort endpoint, CancellationToken cancel)
    {
        // The start of a watch waits for the shards' leaders, as a write does, so it has the same timeout.
        using var timeout = new TimeLimit(_options.WriteAttemptTimeout, _time, cancel);
        try
        {
            var from = Cursor is { } cursor ? "&from=" + Uri.EscapeDataString(cursor) : "";
            using var request = new HttpRequestMessage(
                HttpMethod.Get,
                new Uri(
                    $"http://{endpoint}/watch?{_query}{from}",
                    new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true }));
            var answer = await _http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, timeout.Token);
            if (answer.IsSuccessStatusCode)
            {
                var events = await answer.Content.ReadAsStreamAsync(timeout.Token);
                return (new StreamReader(new ReadTimeoutStream(events, _options.WatchSilence, _time)), null);
            }

            using (answer)
            {
                return (null, ErrorOf((int)answer.StatusCode, await answer.Content.ReadAsByteArrayAsync(timeout.Token)));
            }
        }
        catch (Exception e) when (e is OperationCanceledException || (e is ObjectDisposedException && timeout.IsCancellationRequested))
        {
            cancel.ThrowIfCancellationRequested();
            return (null, new CallError("timeout", $"{endpoint} did not answer in time.", 0));
        }
        catch (Exception e) when (e is HttpRequestException or IOException)
        {
            if (e.InnerException is HandshakeException tls)
            {
                var code = tls.IsFinal ? FinalRefusals.TlsFailed : "unreachable";
                return (null, new CallError(code, tls.Message, 0) { IsCertificateRefused = tls.IsCertificateRefused });
            }

            var wasConnected = e is not HttpRequestException
            {
                HttpRequestError: HttpRequestError.ConnectionError or HttpRequestError.NameResolutionError,
            };
            var wrongPort = wasConnected ? await WrongPortAsync(endpoint).WaitAsync(cancel) : null;
            return (null, wrongPort ?? new CallError("unreachable", $"{endpoint}: {e.Message}", 0));
        }
    }

    /// <summary>The error if the endpoint serves another protocol; else null.</summary>
    private async Task<CallError?> WrongPortAsync(HostPort endpoint)
    {
        using var pool = new ConnectionPool(endpoint, _options, cluster: null);
        try
        {
            (await pool.RentAsync(_options.ConnectTimeout, _options.ConnectTimeout)).Dispose();
            return null;
        }
        catch (Http1Exception failure)
        {
            return failure.IsWrongPort ? new CallError(FinalRefusals.WrongPort, failure.Message, 0) : null;
        }
    }

    private static CallError ErrorOf(int status, byte[] body)
    {
        try
        {
            var problem = JsonSerializer.Deserialize(body, DocumentsJson.Default.Problem);
            return new CallError(problem?.Code ?? $"http_{status}", problem?.Detail ?? $"the server answered {status}", status);
        }
        catch (JsonException)
        {
            return new CallError($"http_{status}", $"the server answered {status}", status);
        }
    }

    /// <summary>Reads the next server-sent event; null if the stream has ended, broken or was silent for too long.</summary>
    private static async ValueTask<(string? Id, string Event, string Data)?> ReadEventAsync(
        StreamReader reader, CancellationToken cancel)
    {
        string? id = null;
        var (name, data) = ("message", "");
        try
        {
            // An empty line ends an event. If it is missing, the event is incomplete and does not count.
            while (await reader.ReadLineAsync(cancel) is { } line)
            {
                if (line.Length == 0)
                {
                    return (id, name, data);
                }

                if (line.StartsWith("id: ", StringComparison.Ordinal))
                {
                    id = line["id: ".Length..];
                }
                else if (line.StartsWith("event: ", StringComparison.Ordinal))
                {
                    name = line["event: ".Length..];
                }
                else if (line.StartsWith("data: ", StringComparison.Ordinal))
                {
                    data = line["data: ".Length..];
                }
            }

            return null;
        }
        catch (Exception e) when (e is IOException or HttpRequestException)
        {
            return null;
        }
    }
}
