using System.Buffers;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Machines;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>
/// Sends the requests of a restore over the simulated network, because the .NET client needs real sockets. Unlike that client, it never
/// retries, so the restore itself must handle every failure. It also loses some writes and some of their responses, because a restore is
/// often over before a fault of the hosts strikes it.
/// </summary>
internal sealed class SimulatedTransport(WholeRun run) : IClusterTransport
{
    private const double RequestLossRate = 0.1;
    private const double ResponseLossRate = 0.1;

    private HostPort _endpoint = run.AnyHttp();

    public FlotillaClientOptions Options { get; } = new() { Endpoints = [], TimeProvider = Machine.Current };

    /// <summary>Ignores the timeout, because <see cref="HttpCall"/> gives every request two seconds.</summary>
    public IClusterTransport WithTimeout(TimeSpan timeout) => new SimulatedTransport(run);

    public ValueTask<DocumentResult<StatusDocument>> StatusAsync(CancellationToken cancel) =>
        GetAsync("/status", DocumentsJson.Default.StatusDocument);

    public ValueTask<DocumentResult<ConfigDocument>> ConfigAsync(CancellationToken cancel) =>
        GetAsync("/config", DocumentsJson.Default.ConfigDocument);

    public ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusOfAsync(string node, CancellationToken cancel) =>
        GetAsync($"/raft/status?node={node}", DocumentsJson.Default.RaftStatusDocument);

    public ValueTask<DocumentResult<QuotasDocument>> QuotasAsync(CancellationToken cancel) =>
        GetAsync("/quotas", DocumentsJson.Default.QuotasDocument);

    public ValueTask<DocumentResult<ListResponse>> ListAsync(
        ReadOnlyMemory<byte> prefix, int limit, string? cursor, CancellationToken cancel)
    {
        var path = $"/kv?prefix={KvRequest.EscapeQuery(prefix.Span)}&limit={limit}";
        return GetAsync(cursor is null ? path : $"{path}&cursor={Uri.EscapeDataString(cursor)}", DocumentsJson.Default.ListResponse);
    }

    /// <summary>Lets the server wait for only one second, so that it responds before the request times out.</summary>
    public async ValueTask<DocumentResult<ChangeDocument>> RenewVersionsAsync(uint above, TimeSpan wait, CancellationToken cancel)
    {
        var reply = await SendAsync(HttpMethod.Post, $"/raft/renew-versions?above={above}&waitSeconds=1", content: null);
        return DocumentOf(reply, OutcomeOf(reply), DocumentsJson.Default.ChangeDocument);
    }

    /// <summary>Sends the record as a batch of one.</summary>
    public async ValueTask<WriteResult> PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options, CancellationToken cancel)
    {
        var results = await BatchAsync([BatchCommand.Put(key, value, options)], cancel);
        return new WriteResult(results[0].Outcome, results[0].Version, results[0].Error);
    }

    public async Task<IReadOnlyList<BatchResult>> BatchAsync(IReadOnlyList<BatchCommand> commands, CancellationToken cancel)
    {
        int[] all = [.. Enumerable.Range(0, commands.Count)];
        var body = new ArrayBufferWriter<byte>();
        BatchJson.Write(body, commands, all, all);
        var reply = await WriteAsync(HttpMethod.Post, "/batch", body.WrittenMemory, KvRequest.Json);
        var results = new BatchResult[commands.Count];
        if (OutcomeOf(reply) != CallOutcome.Ok)
        {
            Array.Fill(results, new BatchResult(OutcomeOf(reply), default, null, ErrorOf(reply)));
            return results;
        }

        _ = BatchJson.Read(Encoding.UTF8.GetBytes(reply.Body), all, results);
        if (Array.Find(results, static result => result.Error is not null).Error is { } error)
        {
            await PauseAfterFailureAsync($"a put in /batch gets {error.Code}: {error.Message}");
        }

        return results;
    }

    public async ValueTask<WriteResult> PutIdempotencyKeysAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> keys, CancellationToken cancel)
    {
        var path = $"/kv?keyBase64={Uri.EscapeDataString(Convert.ToBase64String(key.Span))}";
        var reply = await WriteAsync(HttpMethod.Put, path, keys, "application/vnd.flotilla.idempotency-keys");
        return new WriteResult(OutcomeOf(reply), reply.Version, ErrorOf(reply));
    }

    public async ValueTask<GetResult> SendRedisAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, string? ifVersion, CancellationToken cancel)
    {
        (string, string)[] condition = ifVersion is null ? [] : [("If-Match", $"\"{ifVersion}\"")];
        run.Count(ifVersion is null ? "restore begins a collection" : "restore continues a collection");
        var reply = await WriteAsync(HttpMethod.Post, "/redis", commands, KvRequest.Bytes, condition);
        return new GetResult(OutcomeOf(reply), Encoding.UTF8.GetBytes(reply.Body), reply.Version, ErrorOf(reply));
    }

    public ValueTask<DocumentResult<UsersDocument>> UsersAsync(CancellationToken cancel) => throw OnlyRecords();

    public ValueTask<WriteResult> RestoreUsersAsync(StoredUsersDocument users, CancellationToken cancel) => throw OnlyRecords();

    public ValueTask<DocumentResult<ChangeDocument>> SetQuotaAsync(QuotaSetting quota, TimeSpan wait, CancellationToken cancel) =>
        throw OnlyRecords();

    public ValueTask<DocumentResult<ChangeDocument>> SetKeyspaceEventsAsync(string classes, CancellationToken cancel) =>
        throw OnlyRecords();

    public ValueTask<DocumentResult<QueuePrefixesDocument>> QueuePrefixesAsync(string under, CancellationToken cancel) =>
        throw new NotSupportedException("The simulator restores no job queues.");

    public void Dispose()
    {
        // Each request closes its own connection.
    }

    private static NotSupportedException OnlyRecords() => new("The simulator restores only records, and no users or quotas.");

    private static CallOutcome OutcomeOf(HttpReply reply) => reply.Status switch
    {
        200 or 202 => CallOutcome.Ok,
        412 => CallOutcome.VersionMismatch,
        HttpReply.Lost or 504 => CallOutcome.Unknown,
        HttpReply.NotSent or 429 or 503 => CallOutcome.Unavailable,
        _ => CallOutcome.Failed,
    };

    private static CallError? ErrorOf(HttpReply reply) =>
        OutcomeOf(reply) == CallOutcome.Ok ? null : new CallError(reply["code"] ?? "unreachable", reply.Body, reply.Status);

    private static DocumentResult<T> DocumentOf<T>(HttpReply reply, CallOutcome outcome, JsonTypeInfo<T> type)
        where T : class => new(outcome, outcome == CallOutcome.Ok ? JsonSerializer.Deserialize(reply.Body, type) : null, ErrorOf(reply));

    private async ValueTask<DocumentResult<T>> GetAsync<T>(string path, JsonTypeInfo<T> type)
        where T : class
    {
        var reply = await SendAsync(HttpMethod.Get, path, content: null);

        // A read changes nothing, so its outcome is never in doubt.
        return DocumentOf(reply, OutcomeOf(reply) == CallOutcome.Unknown ? CallOutcome.Unavailable : OutcomeOf(reply), type);
    }

    /// <summary>Sends a write, unless it is lost. The restore can't tell a lost request from a lost response.</summary>
    private async Task<HttpReply> WriteAsync(
        HttpMethod method, string path, ReadOnlyMemory<byte> body, string contentType, params (string, string)[] headers)
    {
        var losesRequest = run.Random.NextDouble() < RequestLossRate;
        if (!losesRequest)
        {
            using var content = new ByteArrayContent(body.ToArray());
            content.Headers.Add("Content-Type", contentType);
            var reply = await SendAsync(method, path, content, headers);
            if (run.Random.NextDouble() >= ResponseLossRate)
            {
                return reply;
            }
        }

        var loss = losesRequest ? "request" : "response";
        run.Count($"restore loses a {loss}");
        await PauseAfterFailureAsync($"the {loss} of {path} is lost");
        return new HttpReply(HttpReply.Lost, "the connection broke");
    }

    private async Task<HttpReply> SendAsync(HttpMethod method, string path, HttpContent? content, params (string, string)[] headers)
    {
        var reply = await HttpCall.SendContentAsync(_endpoint, method, path, content, headers);
        if (OutcomeOf(reply) != CallOutcome.Ok)
        {
            run.Count("restore repeats a request");
            await PauseAfterFailureAsync($"{path} gets {reply}");
        }

        return reply;
    }

    /// <summary>Chooses another endpoint, and pauses as the .NET client would, because the restore retries immediately.</summary>
    private Task PauseAfterFailureAsync(string failure)
    {
        run.LastChange = $"restore: {failure}";
        run.World.Say($"OPERATOR at {_endpoint}, {run.LastChange}");
        _endpoint = run.AnyHttp();
        return run.PauseAsync(0.2);
    }
}
