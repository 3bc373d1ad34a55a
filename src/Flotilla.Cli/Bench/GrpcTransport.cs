using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts.Protos;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Cli.Bench;

/// <summary>
/// Sends requests by gRPC. All clients share a few connections to each node. Never retries. Reads the addresses and leaders from
/// <c>/config</c> again after a call that reached no node.
/// </summary>
internal sealed class GrpcTransport : IBenchTransport, IDisposable
{
    private const string Service = "/flotilla.v1.KV/";
    private static readonly TimeSpan RefreshDelay = TimeSpan.FromMilliseconds(50);
    private static readonly BenchAnswer Success = new(CallOutcome.Ok);
    private readonly FlotillaClient _client;
    private readonly bool _isDirect;
    private readonly int _connections;
    private readonly TimeSpan _timeout;
    private readonly Dictionary<string, RpcChannel[]> _channels = new(StringComparer.Ordinal);
    private readonly SemaphoreSlim _refreshing = new(1);
    private Routes _routes;
    private uint _requestCount;

    /// <summary>Creates the transport. Connects with the first request.</summary>
    /// <param name="client">Reads <c>/config</c>.</param>
    /// <param name="map">Addresses of the nodes. At least one node must have a gRPC address.</param>
    /// <param name="isDirect">
    /// True: send a single request to the leader of the key's shard. Batches and scans, and all requests if false, go to the nodes in turn.
    /// </param>
    /// <param name="connections">Connections to each node.</param>
    /// <param name="timeout">How long to wait for an answer.</param>
    public GrpcTransport(FlotillaClient client, ShardMap map, bool isDirect, int connections, TimeSpan timeout)
    {
        _client = client;
        _isDirect = isDirect;
        _connections = connections;
        _timeout = timeout;
        _routes = RoutesOf(map);
    }

    /// <inheritdoc/>
    public async ValueTask<BenchAnswer> SendAsync(BenchOperation operation)
    {
        var key = UnsafeByteOperations.UnsafeWrap(operation.Key);
        switch (operation.Kind)
        {
            case OperationKind.Get:
                var get = new GetRequest { Key = key };
                var (read, failure) = await CallAsync("Get", get, GetResponse.Parser, operation.Key, isWrite: false);
                return failure ?? new BenchAnswer(CallOutcome.Ok, Read: read!.Value.Memory);
            case OperationKind.Scan:
                var scan = new ScanRequest { Prefix = key, Limit = (uint)operation.Limit };
                return (await CallAsync("Scan", scan, ScanResponse.Parser, key: null, isWrite: false)).Failure ?? Success;
            default:
                var put = new PutRequest { Key = key, Value = UnsafeByteOperations.UnsafeWrap(operation.Value) };
                return (await CallAsync("Put", put, PutResponse.Parser, operation.Key, isWrite: true)).Failure ?? Success;
        }
    }

    /// <inheritdoc/>
    public async ValueTask<IReadOnlyList<BenchAnswer>> SendAsync(IReadOnlyList<BenchOperation> operations)
    {
        var request = new BatchRequest();
        foreach (var operation in operations)
        {
            var key = UnsafeByteOperations.UnsafeWrap(operation.Key);
            request.Commands.Add(operation.Value is { } value
                ? new Contracts.Protos.BatchCommand { Put = new PutRequest { Key = key, Value = UnsafeByteOperations.UnsafeWrap(value) } }
                : new Contracts.Protos.BatchCommand { Get = new GetRequest { Key = key } });
        }

        var (answer, failure) = await CallAsync("Batch", request, BatchResponse.Parser, key: null, isWrite: true);
        return failure is { } batchFailure
            ? [.. operations.Select(operation => AnswerInFailedBatch(batchFailure, operation))]
            : [.. answer!.Results.Select((result, i) => AnswerOf(result, operations[i]))];
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        foreach (var channel in _channels.Values.SelectMany(channels => channels))
        {
            channel.Dispose();
        }

        _refreshing.Dispose();
    }

    private static BenchAnswer AnswerOf(Contracts.Protos.BatchResult result, in BenchOperation operation)
    {
        if (result.Failure is { } failure)
        {
            var status = new RpcStatus((RpcCode)failure.Status, failure.Message, [.. failure.Trailers]);
            return FailureOf(new RpcException(status), operation.Value is not null);
        }

        return new BenchAnswer(CallOutcome.Ok, Read: result.Get?.Value.Memory);
    }

    /// <summary>The result of one operation in a failed batch. A read is never reported as unknown.</summary>
    private static BenchAnswer AnswerInFailedBatch(in BenchAnswer failure, in BenchOperation operation) =>
        failure.Outcome == CallOutcome.Unknown && operation.Value is null ? failure with { Outcome = CallOutcome.Unavailable } : failure;

    /// <summary>Maps a status to an outcome, as docs/clients/grpc.md defines it.</summary>
    private static BenchAnswer FailureOf(RpcException e, bool isWrite)
    {
        if (RefusedException.TlsErrorOf(e) is { } rejection)
        {
            return new BenchAnswer(CallOutcome.Failed, rejection);
        }

        var code = e.Status.FlotillaCode ?? e.Failure switch
        {
            RpcFailure.Refused or RpcFailure.Unreachable => "unreachable",
            RpcFailure.Closed => "broken_connection",
            RpcFailure.TimedOut => "timeout",
            _ => e.Code.ToString().ToLowerInvariant(),
        };
        var outcome = e.Code switch
        {
            _ when e.MayBeDone => isWrite ? CallOutcome.Unknown : CallOutcome.Unavailable,
            RpcCode.NotFound => CallOutcome.NotFound,
            RpcCode.Unavailable or RpcCode.ResourceExhausted => CallOutcome.Unavailable,
            _ => CallOutcome.Failed,
        };
        return new BenchAnswer(outcome, new CallError(code, e.Status.Message ?? code, 0));
    }

    /// <summary>
    /// Makes one call, and returns either its answer or its failure. The key only routes the call; it is null if any node will do.
    /// </summary>
    private async ValueTask<(T? Answer, BenchAnswer? Failure)> CallAsync<T>(
        string method, IMessage request, MessageParser<T> parser, byte[]? key, bool isWrite)
        where T : class, IMessage<T>
    {
        var routes = _routes;
        var turn = Interlocked.Increment(ref _requestCount);
        var nodeChannels = key is not null && _isDirect && routes.Leaders.TryGetValue(routes.Map.ShardOf(key), out var leader)
            ? leader
            : routes.Nodes[turn % routes.Nodes.Length];
        try
        {
            // Use the node's connections in turn, and advance to the next connection after each round of all nodes.
            var round = turn / (uint)routes.Nodes.Length;
            var channel = nodeChannels[round % nodeChannels.Length];
            return (await channel.UnaryAsync(Service + method, request, parser, _timeout), null);
        }
        catch (RpcException e)
        {
            var failure = FailureOf(e, isWrite);
            if (failure.Outcome is CallOutcome.Unavailable or CallOutcome.Unknown)
            {
                await RefreshRoutesAsync(routes);
            }

            return (null, failure);
        }
    }

    /// <summary>
    /// Reads <c>/config</c> again after a short delay, unless another caller has already replaced the routes. If the read fails, the routes
    /// are replaced by a copy, so that the waiting callers do not each repeat it.
    /// </summary>
    private async Task RefreshRoutesAsync(Routes old)
    {
        await _refreshing.WaitAsync();
        try
        {
            if (ReferenceEquals(_routes, old))
            {
                await Task.Delay(RefreshDelay, _client.Options.TimeProvider);
                var config = await _client.ConfigAsync();
                _routes = ShardMap.Of(config.Document) is { RpcAddresses.Count: > 0 } map ? RoutesOf(map) : old with { };
            }
        }
        finally
        {
            _refreshing.Release();
        }
    }

    private Routes RoutesOf(ShardMap map)
    {
        foreach (var (node, address) in map.RpcAddresses)
        {
            if (!_channels.TryGetValue(node, out var known) || known[0].Address != address)
            {
                var options = new RpcChannelOptions { Credentials = _client.Options.Credentials };
                _channels[node] = [.. Enumerable.Range(0, _connections).Select(_ => new RpcChannel(address, options))];
            }
        }

        var leaders = map.Leaders.Where(leader => _channels.ContainsKey(leader.Value)).ToDictionary(l => l.Key, l => _channels[l.Value]);
        return new Routes(map, [.. map.RpcAddresses.Keys.Select(node => _channels[node])], leaders);
    }

    /// <summary>The connections to each node, and by shard ID the connections to the shard's leader.</summary>
    private sealed record Routes(ShardMap Map, RpcChannel[][] Nodes, Dictionary<int, RpcChannel[]> Leaders);
}
