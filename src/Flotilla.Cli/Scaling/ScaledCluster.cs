using System.Net;
using System.Net.Sockets;
using System.Text.Json;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Server.Console;

namespace Flotilla.Cli.Scaling;

/// <summary>
/// The autoscaler's client for the cluster: it reads the state, and adds or removes shards and nodes. To read the state it tries the given
/// endpoints, and then the nodes that the last report listed.
/// </summary>
/// <remarks>All methods except <see cref="NoteAsync"/> throw <see cref="RefusedException"/> if no retry helps.</remarks>
/// <param name="options">Endpoints and timeouts.</param>
internal sealed class ScaledCluster(FlotillaClientOptions options) : IDisposable
{
    private const string IsItRunning = "Is the cluster running? --endpoint names another.";
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromSeconds(5);

    private readonly HttpClient _http =
        DirectHttp.Client(TimeSpan.FromSeconds(1), Timeout.InfiniteTimeSpan, options.Credentials, options.TimeProvider);

    private readonly FlotillaClient _client = new(options with { ReadAttemptTimeout = WaitTimeout });
    private IReadOnlyList<HostPort> _reportedNodes = [];

    /// <summary>The clock.</summary>
    public TimeProvider Time => options.TimeProvider;

    /// <summary>Reads the state of the cluster, or returns why no node answers.</summary>
    public async Task<(ClusterInfo? Info, string? Problem)> DescribeAsync(CancellationToken stop)
    {
        var (answer, problem) = await RequestAsync(
            (address, cancel) => _http.GetAsync(new Uri($"http://{address}/console/report"), cancel), stop);
        if (answer is null)
        {
            return (null, problem);
        }

        using (answer)
        {
            try
            {
                var report = await answer.Content.ReadAsByteArrayAsync(stop);
                var info = new ReportReader(JsonSerializer.Deserialize(report, ConsoleJson.Default.ReportSection)!).Describe();
                _reportedNodes = [.. info.Nodes.Select(AddressOf).OfType<HostPort>()];
                return (info, null);
            }
            catch (Exception e) when (e is JsonException or NullReferenceException or KeyNotFoundException)
            {
                var requested = answer.RequestMessage?.RequestUri;
                return (null, $"The answer of {requested} is not valid: is this a Flotilla node of this release?");
            }
        }
    }

    /// <summary>Shows a sentence in the console. If no node accepts it, it is only in the log.</summary>
    public async Task NoteAsync(string text, CancellationToken stop)
    {
        try
        {
            var (answer, _) = await RequestAsync(
                async (address, cancel) =>
                {
                    using var form = new FormUrlEncodedContent([new("text", text)]);
                    return await _http.PostAsync(new Uri($"http://{address}/console/scale"), form, cancel);
                },
                stop);
            answer?.Dispose();
        }
        catch (RefusedException)
        {
            // A user who may only read can still run a controller that reports its decisions.
        }
    }

    /// <summary>Adds a shard at a node. Returns null, or the reason for a failure.</summary>
    public async Task<string?> AddShardAsync(int number, NodeInfo node, CancellationToken stop) =>
        ErrorIn(await _client.AddShardAsync(number, AddressOf(node), stop));

    /// <summary>Removes a shard. Returns null, or the reason for a failure.</summary>
    public async Task<string?> RemoveShardAsync(int number, CancellationToken stop) =>
        ErrorIn(await _client.RemoveShardAsync(number, stop));

    /// <summary>
    /// Removes a node from its shards. Done is true once the node has no replica. Otherwise the text is the
    /// reason for a failure, or null while the change continues.
    /// </summary>
    public async Task<(bool IsDone, string? Problem)> RemoveNodeAsync(string name, CancellationToken stop)
    {
        var result = await _client.RemoveNodeAsync(name, shard: null, TimeSpan.FromSeconds(2), stop);
        return (result.Document?.Done == true, ErrorIn(result));
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _http.Dispose();
        _client.Dispose();
    }

    private static HostPort? AddressOf(NodeInfo node) => HostPort.TryParse(node.Http, out var address, out _) ? address : null;

    private static string? ErrorIn<T>(DocumentResult<T> result)
        where T : class
    {
        // Check throws if the result is a refusal that no retry would change.
        var hasSucceeded = RefusedException.Check(result).Document is not null;
        return hasSucceeded ? null : result.Error?.Message ?? result.Outcome.ToString();
    }

    /// <summary>Sends a request to one address after another. Returns the first answer with status 200, or else the last problem.</summary>
    private async Task<(HttpResponseMessage? Answer, string? Problem)> RequestAsync(
        Func<HostPort, CancellationToken, Task<HttpResponseMessage>> send, CancellationToken stop)
    {
        var problem = "";
        var addresses = options.Endpoints.Concat(_reportedNodes).Distinct().ToList();
        var errors = new List<CallError>();
        var refusedConnections = 0;
        foreach (var address in addresses)
        {
            try
            {
                using var limit = new TimeLimit(WaitTimeout, Time, stop);
                var answer = await send(address, limit.Token);
                if (answer.StatusCode == HttpStatusCode.OK)
                {
                    return (answer, null);
                }

                using (answer)
                {
                    errors.Add(await RefusedException.ErrorOfAsync(answer, stop));
                    problem = $"{address} answers {(int)answer.StatusCode}. {IsItRunning}";
                }
            }
            catch (Exception e) when (e is HttpRequestException or OperationCanceledException && !stop.IsCancellationRequested)
            {
                if (RefusedException.TlsErrorOf(e) is { } error)
                {
                    errors.Add(error);
                }

                if (e.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused })
                {
                    refusedConnections++;
                }

                problem = e.InnerException is HandshakeException tls ? $"{tls.Message}." : $"{address} does not answer. {IsItRunning}";
            }
        }

        // Throw if the nodes have refused the credentials. An address at which nothing listens, such as one of the default endpoints, says
        // nothing about the credentials, so it is not counted.
        RefusedException.Check(errors, addresses.Count - refusedConnections);
        return (null, problem);
    }
}
