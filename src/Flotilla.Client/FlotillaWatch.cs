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
    // No call is in this group, so watches that wait for a leader hold up no call.
    private static readonly RequestGroup Opening = new(ulong.MaxValue, IsWrite: false, IsSimple: true);

    private readonly FlotillaClientOptions _options;
    private readonly string _query;
    private readonly HttpClient _http;
    private readonly ConnectionLimit? _limit;
    private readonly TimeProvider _time;
    private int _endpoint;

    private FlotillaWatch(FlotillaClientOptions options, string query, string? from, HttpClient? http = null, ConnectionLimit? limit = null)
    {
        ArgumentNullException.ThrowIfNull(options);
        (_options, _time, _query) = (options, options.TimeProvider, query);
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
    /// Watches all keys with a prefix. The watch counts against the client's connection limit until a node has accepted it, and leaves a
    /// connection on which it was refused to the other watches. It needs no <see cref="Dispose"/>.
    /// </summary>
    internal static FlotillaWatch Prefix(FlotillaClient client, HttpClient http, ReadOnlySpan<byte> prefix, FlotillaWatchOptions how)
    {
        var options = client.Options;
        var query = $"prefix={Escaped(prefix)}{(how.WithoutValues ? "&values=false" : "")}";
        if (how.Heartbeat is { } beat)
        {
            options = options with { WatchSilence = TimeSpan.FromSeconds(3 * Math.Min(beat.TotalSeconds, 60)) };
            query += FormattableString.Invariant($"&heartbeatSeconds={beat.TotalSeconds:0.###}");
        }

        return new FlotillaWatch(options, query, how.From, http, client.Limit);
    }

    /// <summary>Returns changes and heartbeats. A heartbeat has a null change, and says whether all shards have a leader.</summary>
    internal async IAsyncEnumerable<(WatchedChange? Change, bool IsLed)> ReadWithHeartbeatsAsync(
        [EnumeratorCancellation] CancellationToken cancel)
    {
        var began = _time.GetTimestamp();
        var retryPolicy = new WatchRetryPolicy(_options);
        while (true)
        {
            var (reader, error) = await ConnectAsync(_endpoint, cancel);
            // While this node reports shards without a leader, other endpoints are probed in the background, one at a time.
            var (other, search) = (_endpoint, default(Task<bool>));
            using (reader)
            {
                while (reader is not null && await NextAsync(reader, cancel) is { } reported)
                {
                    Cursor = reported.Id ?? Cursor;
                    if (EndIn(reported) is { } end)
                    {
                        throw end;
                    }

                    if (reported.Event is "put" or "delete" or "expire" && Record(reported.Data) is { } record)
                    {
                        yield return (new WatchedChange(reported.Event, record, Cursor!), false);
                    }

                    bool? isLed = reported.Event == "heartbeat"
                        ? reported.Data.Contains("\"leaderless\":[]", StringComparison.Ordinal)
                        : null;
                    retryPolicy.Heard(_time.GetElapsedTime(began), isLed);
                    if (isLed is not null)
                    {
                        yield return (null, isLed.Value);
                    }

                    if (search is { IsCompleted: true } && await search)
                    {
                        _endpoint = other - 1; // The probed endpoint serves. The increment after this loop selects it.
                        break;
                    }

                    if (search is not { IsCompleted: false } && retryPolicy.TriesAnother(_time.GetElapsedTime(began)))
                    {
                        // Go on to the next endpoint, and skip the one that is in use.
                        other += (other + 1 - _endpoint) % _options.Endpoints.Count == 0 ? 2 : 1;
                        search = ServesAsync(other, cancel);
                    }
                }
            }

            if (retryPolicy.Lost(_time.GetElapsedTime(began), error ?? new CallError("broken_connection", "the watch was disconnected", 0))
                is { } over)
            {
                throw over;
            }

            _endpoint++;
            await Task.Delay(retryPolicy.Pause, _time, cancel);
        }
    }

    private static WatchEndedException? EndIn((string? Id, string Event, string Data) reported) => reported.Event switch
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

    private static RecordDocument? Record(string data)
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
            for (var i = 0; i < hex.Length; i += 2)
            {
                (to[i / 2 * 3], to[(i / 2 * 3) + 1], to[(i / 2 * 3) + 2]) = ('%', hex[i], hex[i + 1]);
            }
        });
    }

    /// <summary>Tests whether another endpoint could serve this watch, while the current stream stays open.</summary>
    private async Task<bool> ServesAsync(int index, CancellationToken cancel)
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
        using var permit = _limit is null ? null : await _limit.AcquireAsync(Opening, _options.Timeout, cancel);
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
            return (null, (wasConnected ? await WrongPortAsync(endpoint).WaitAsync(cancel) : null)
                ?? new CallError("unreachable", $"{endpoint}: {e.Message}", 0));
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

    /// <summary>Reads the next event; null if the stream has ended, broken or was silent for too long.</summary>
    private static async ValueTask<(string? Id, string Event, string Data)?> NextAsync(StreamReader reader, CancellationToken cancel)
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
                    id = line[4..];
                }
                else if (line.StartsWith("event: ", StringComparison.Ordinal))
                {
                    name = line[7..];
                }
                else if (line.StartsWith("data: ", StringComparison.Ordinal))
                {
                    data = line[6..];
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
