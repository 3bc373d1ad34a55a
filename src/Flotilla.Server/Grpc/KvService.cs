using Flotilla.Contracts.Protos;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Server.Grpc;

/// <summary>
/// Serves gRPC: translates the calls of <c>kv.proto</c> for the gateway, and the results back. Makes no decisions. Thread-safe.
/// </summary>
/// <param name="served">Carries out the calls.</param>
/// <param name="limits">Limits.</param>
/// <param name="time">The clock for Monitor.</param>
public sealed class KvService(Served served, RequestLimits limits, TimeProvider? time = null)
{
    private readonly IGateway _gateway = served.Gateway;
    private const string Service = "/flotilla.v1.KV/";
    private const int MaxBatchBytes = 16 << 20;
    private const int MaxMonitors = 256;

    // Most clients accept a response of this size by default, with space left for versions and errors.
    private const int MaxResponseValueBytes = 3 << 20;
    private const double AnswerGraceMs = 1000;
    private static readonly TimeSpan MaxAddNodeTime = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan AnswerTime = TimeSpan.FromMilliseconds(200);

    private readonly ClusterMonitor _monitor = new(served.Gateway, time ?? Machine.Current);
    private readonly KvCommands _commands = new(limits);
    private readonly Intake _intake = new(limits);
    private int _monitors;

    /// <summary>Adds the service's methods to a server.</summary>
    public void Register(RpcServices services)
    {
        ArgumentNullException.ThrowIfNull(services);
        // This runs before the request is read, so that unauthenticated clients can't use up the request memory.
        services.Admission = (call, bytes) =>
        {
            var authRefusal = bytes > RequestMemory.Small ? PermissionRefusal(call, permission: null) : null;
            return authRefusal ?? MemoryRefusal(call, bytes);
        };
        Add(services, "Get", GetRequest.Parser, GetAsync);
        Add(services, "GetMany", GetManyRequest.Parser, GetManyAsync);
        Add(
            services, "Put", PutRequest.Parser, PutAsync,
            maxBytes: Math.Max(RpcFraming.DefaultMaxMessageBytes, limits.MaxKeyBytes + limits.MaxValueBytes + (64 << 10)));
        Add(services, "Delete", DeleteRequest.Parser, DeleteAsync);
        Add(services, "Expire", ExpireRequest.Parser, ExpireAsync);
        Add(services, "Batch", BatchRequest.Parser, BatchAsync, maxBytes: MaxBatchBytes);
        Add(services, "Scan", Contracts.Protos.ScanRequest.Parser, ScanAsync);
        Add(services, "AddNode", AddNodeRequest.Parser, AddNodeAsync, PermissionKind.Operate);
        services.ServerStreaming<MonitorRequest, MonitorEvent>(Service + "Monitor", MonitorRequest.Parser, MonitorAsync);
    }

    private async ValueTask<RpcReply<GetResponse>> GetAsync(GetRequest request, RpcCall call)
    {
        if (_commands.Read(request, out _) is { } problem)
        {
            return problem;
        }

        using var permit = _intake.Enter();
        if (!permit.IsFree)
        {
            return RefuseAsOverloaded();
        }

        var answer = await _gateway.GetAsync(request.Key.Memory, Options(call, request.HasForward, request.Forward, request.Stale));
        var value = ShownValue.Of(answer.Result.Value);
        if (!TryHoldAnswer(call, value.Bytes.Length))
        {
            return RefuseAsOverloaded();
        }

        return answer.Result.Code == ResultCode.Ok
            ? KvStatus.Done(KvCommands.Got(answer, value), Guarantees.Of(answer))
            : KvStatus.Of(answer);
    }

    private async ValueTask<RpcReply<GetManyResponse>> GetManyAsync(GetManyRequest request, RpcCall call)
    {
        if (request.Keys.Count is 0 or > Shards.Requests.ScanRequest.MaxKeys)
        {
            return KvStatus.BadRequest($"Give 1 to {Shards.Requests.ScanRequest.MaxKeys} keys.");
        }

        foreach (var key in request.Keys)
        {
            if (_commands.Read(new GetRequest { Key = key }, out _) is { } problem)
            {
                return problem;
            }
        }

        using var permit = _intake.Enter();
        using var pagePermit = permit.IsFree ? await limits.Memory.BeginPageAsync(call.Cancellation) : null;
        if (pagePermit is null)
        {
            return RefuseAsOverloaded();
        }

        var options = Options(call, request.HasForward, request.Forward);
        var answer = await _gateway.GetManyAsync([.. request.Keys.Distinct().Select(static key => key.Memory)], options);
        if (answer.Code != ResultCode.Ok)
        {
            return KvStatus.Of(answer);
        }

        var records = answer.Records.Select(static record => RecordOf(record, ShownValue.Of(record.Value)));
        var response = new GetManyResponse { Records = { records } };
        return TryHoldAnswer(call, response.CalculateSize()) ? KvStatus.Done(response, Guarantees.Of(answer)) : RefuseAsOverloaded();
    }

    private ValueTask<RpcReply<PutResponse>> PutAsync(PutRequest request, RpcCall call) =>
        _commands.Read(request, out var command) is { } problem ? new(problem)
        : WriteAsync(request, call, command, request.Prepare, Options(call, request.HasForward, request.Forward), KvCommands.Done);

    private ValueTask<RpcReply<DeleteResponse>> DeleteAsync(DeleteRequest request, RpcCall call) =>
        _commands.Read(request, out var command) is { } problem ? new(problem)
        : WriteAsync(request, call, command, request.Prepare, Options(call, request.HasForward, request.Forward), KvCommands.Done);

    private ValueTask<RpcReply<ExpireResponse>> ExpireAsync(ExpireRequest request, RpcCall call) =>
        _commands.Read(request, out var command) is { } problem ? new(problem)
        : WriteAsync(request, call, command, prepares: false, Options(call, request.HasForward, request.Forward), KvCommands.Done);

    private async ValueTask<RpcReply<TResponse>> WriteAsync<TRequest, TResponse>(
        TRequest request, RpcCall call, Command command, bool prepares, CallOptions options, Func<TRequest, Answer, TResponse> toResponse)
        where TResponse : class, IMessage
    {
        if (ReadIdempotencyKey(call, prepares, ref command, out var isRetry) is { } problem)
        {
            return problem;
        }

        using var permit = _intake.Enter();
        if (!permit.IsFree)
        {
            return RefuseAsOverloaded();
        }

        var answer = await _gateway.ExecuteAsync(command, options with { IsRetry = isRetry });
        return answer.Result.Code == ResultCode.Ok || (answer.Result.Code == ResultCode.NotFound && request is DeleteRequest)
            ? KvStatus.Done(toResponse(request, answer), Guarantees.Of(answer))
            : KvStatus.Of(answer);
    }

    private async ValueTask<RpcReply<BatchResponse>> BatchAsync(BatchRequest request, RpcCall call)
    {
        var batch = new KvBatch(request, _commands);

        // ReadIdempotencyKey puts the key into a command. A batch has no single command, so an empty one carries the key.
        Command keyHolder = default;
        var problem = ReadIdempotencyKey(call, prepares: false, ref keyHolder, out var isRetry) ?? batch.Read(keyHolder.WriteIdentity);
        if (problem is not null)
        {
            return problem.Value;
        }

        using var permit = _intake.Enter();
        if (!permit.IsFree)
        {
            return RefuseAsOverloaded();
        }

        var options = Options(call, request.HasForward, request.Forward, request.Stale, isRetry);
        Answer[] answers = [];
        if (request.Atomic)
        {
            var answer = await _gateway.ExecuteAsync(batch.Atomic, options);
            if (answer.Result.Code != ResultCode.Ok)
            {
                return KvStatus.Of(answer);
            }

            answers = AtomicRequest.AnswersOf(answer);
        }
        else if (batch.Commands.Count > 0)
        {
            answers = await _gateway.ExecuteManyAsync(batch.Commands, options);
        }

        var types = BatchAnswerLimit.Share(answers, MaxResponseValueBytes, answer => TryHoldAnswer(call, answer.Result.Value.Length));
        return KvStatus.Done(batch.ToResponse(answers, types), Guarantees.Of(answers));
    }

    private async ValueTask<RpcReply<ScanResponse>> ScanAsync(Contracts.Protos.ScanRequest request, RpcCall call)
    {
        var limit = request.Limit == 0 ? RecordRules.DefaultPage : (int)Math.Min(request.Limit, int.MaxValue);
        var page = new Shards.Requests.ScanRequest(request.From.Memory, request.Prefix.Memory, limit, limits.MaxPageBytes);
        if (RecordRules.ScanRefusal(page, out var kind) is { } problem)
        {
            return KvStatus.Of(kind, problem);
        }

        using var permit = _intake.Enter();
        if (!permit.IsFree)
        {
            return RefuseAsOverloaded();
        }

        using var pagePermit = await limits.Memory.BeginPageAsync(call.Cancellation);
        if (pagePermit is null)
        {
            return RefuseAsOverloaded();
        }

        var options = Options(call, request.HasForward, request.Forward, request.Stale);
        var answer = await _gateway.ScanAsync(page, options);
        if (answer.Code != ResultCode.Ok)
        {
            return KvStatus.Of(answer);
        }

        var response = PageOf(answer, out var bytes);
        return TryHoldAnswer(call, bytes) ? KvStatus.Done(response, Guarantees.Of(answer)) : RefuseAsOverloaded();
    }

    /// <summary>
    /// Builds a page of a scan. The gateway limits a page by the size of the stored values, so this method ends the page earlier if
    /// converting values to JSON makes it too large for most clients.
    /// </summary>
    private static ScanResponse PageOf(ScanAnswer answer, out long bytes)
    {
        var response = new ScanResponse();
        var next = answer.Next;
        var hasJson = false;
        bytes = 0;
        foreach (var record in answer.Records)
        {
            var value = ShownValue.Of(record.Value);
            var length = record.Key.Length + value.Bytes.Length;
            hasJson |= value.Type is not null;
            if (hasJson && bytes > 0 && bytes + length > MaxResponseValueBytes)
            {
                next = record.Key;
                break;
            }

            bytes += length;
            response.Records.Add(RecordOf(record, value));
        }

        if (next is { } key)
        {
            response.Next = UnsafeByteOperations.UnsafeWrap(key);
        }

        return response;
    }

    private static Contracts.Protos.Record RecordOf(Data.Record record, ShownValue value) => new()
    {
        Key = UnsafeByteOperations.UnsafeWrap(record.Key),
        Value = UnsafeByteOperations.UnsafeWrap(value.Bytes),
        Version = record.Version.ToString(),
        Type = value.Type ?? "",
        ExpiresAtMs = (ulong)record.ExpiresAtMs,
    };

    private async ValueTask<RpcReply<AddNodeResponse>> AddNodeAsync(AddNodeRequest request, RpcCall call)
    {
        var problem = NodeRules.ReadAddress(request.Address, "address", out var address);
        if ((NodeRules.NameRefusal(request.Id) ?? problem) is { } wrong)
        {
            return KvStatus.BadRequest(wrong);
        }

        // The change continues after the caller's deadline. Answer before it, so that the caller learns the state.
        var remainingForChange = call.Remaining - AnswerTime; // Null without a deadline.
        var timeout = remainingForChange < MaxAddNodeTime ? remainingForChange.Value : MaxAddNodeTime;
        if (timeout < TimeSpan.Zero)
        {
            timeout = TimeSpan.Zero;
        }

        var answer = await served.Cluster.Changes.AddNodeAsync(new NodeId(request.Id), address, ShardChoice.Hosted, timeout);
        served.Authorizer?.Note(CallerOf(call), $"{call.Path} {request.Id} at {address}", Problems.StatusOf(answer.Code));
        return answer.Code == ChangeCode.Done ? new AddNodeResponse() : KvStatus.Of(answer);
    }

    private async Task<RpcStatus> MonitorAsync(MonitorRequest request, RpcStreamWriter<MonitorEvent> writer, RpcCall call)
    {
        if (PermissionRefusal(call, permission: null) is { } refusal)
        {
            return refusal;
        }

        if (request.IntervalMs is not 0 and (< 100 or > 60_000))
        {
            return KvStatus.BadRequest("interval_ms must be 0, or 100 to 60000.");
        }

        if (Interlocked.Increment(ref _monitors) > MaxMonitors)
        {
            Interlocked.Decrement(ref _monitors);
            return RefuseAsOverloaded();
        }

        try
        {
            var interval = TimeSpan.FromMilliseconds(request.IntervalMs == 0 ? 1000 : request.IntervalMs);
            await _monitor.StreamAsync(interval, writer, IsStillAuthorized, call.Cancellation);
            return PermissionRefusal(call, permission: null) ?? RpcStatus.Ok;
        }
        finally
        {
            Interlocked.Decrement(ref _monitors);
        }

        bool IsStillAuthorized() => served.Authorizer is not { Mode: AuthMode.On } || PermissionRefusal(call, permission: null) is null;
    }

    /// <summary>Registers a method whose calls are authorized before they are handled.</summary>
    /// <param name="services">The services to add the method to.</param>
    /// <param name="name">The method's name in <c>kv.proto</c>.</param>
    /// <param name="parser">Parses the request.</param>
    /// <param name="handler">Answers the call.</param>
    /// <param name="permission">The required permission; null for any authenticated user. The gateway checks the permissions for
    /// keys.</param>
    /// <param name="maxBytes">The maximum size of a request.</param>
    private void Add<TRequest, TResponse>(
        RpcServices services,
        string name,
        MessageParser<TRequest> parser,
        Func<TRequest, RpcCall, ValueTask<RpcReply<TResponse>>> handler,
        PermissionKind? permission = null,
        int maxBytes = RpcFraming.DefaultMaxMessageBytes)
        where TRequest : class, IMessage<TRequest>
        where TResponse : class, IMessage<TResponse> =>
        services.Unary(
            Service + name, parser,
            served.Authorizer is null
                ? handler
                : (request, call) => PermissionRefusal(call, permission) is { } refusal ? new(refusal) : handler(request, call),
            maxBytes);

    private RpcStatus? PermissionRefusal(RpcCall call, PermissionKind? permission) =>
        served.Authorizer is { } authorizer && authorizer.Check(CallerOf(call)!, permission, call.Path) is { } refusal
            ? KvStatus.Of(refusal)
            : null;

    /// <summary>Identifies the caller; null if access control is off.</summary>
    private Caller? CallerOf(RpcCall call)
    {
        if (served.Authorizer is not { } authorizer)
        {
            return null;
        }

        var caller = authorizer.Identify(
            call.Security.Client as Caller, call.Security, BearerToken.Of(call.Header("authorization")), call.PeerAddress);
        call.Security.Client = caller;
        return caller;
    }

    /// <summary>Reserves the memory for a request, or says why there is none.</summary>
    private RpcStatus? MemoryRefusal(RpcCall call, long bytes)
    {
        if (TryHold(call, bytes))
        {
            return null;
        }

        return bytes > limits.Memory.MaxBytes ? KvStatus.OverMemory : RefuseAsOverloaded();
    }

    /// <summary>Refuses a call because there are too many.</summary>
    private RpcStatus RefuseAsOverloaded()
    {
        served.Cluster.Reports.Refuse();
        return KvStatus.Overloaded;
    }

    /// <summary>Reserves memory for a long request, value or page until the call has ended. False if there is none.</summary>
    private bool TryHold(RpcCall call, long bytes) => bytes <= RequestMemory.Small || TryHoldLong(call, bytes);

    /// <summary>
    /// Reserves memory for a large response that is about to be sent. False if there is none. The call is aborted if its client reads
    /// nothing while other clients need the memory.
    /// </summary>
    private bool TryHoldAnswer(RpcCall call, long bytes) => bytes <= RequestMemory.Small || TryHoldLongAnswer(call, bytes);

    private bool TryHoldLongAnswer(RpcCall call, long bytes)
    {
        var isHeld = TryHoldLong(call, bytes);
        if (isHeld)
        {
            call.AtEnd += limits.Memory.AwaitClient(() => bytes, call.Abort).Dispose;
        }

        return isHeld;
    }

    private bool TryHoldLong(RpcCall call, long bytes)
    {
        if (!limits.Memory.TryTake(bytes))
        {
            return false;
        }

        call.AtEnd += () => limits.Memory.Return(bytes);
        return true;
    }

    // Adds the idempotency key from the call's metadata to a command. `prepares` is true if the call only asks for such a key.
    private static RpcStatus? ReadIdempotencyKey(RpcCall call, bool prepares, ref Command command, out bool isRetry)
    {
        var (key, retry) = (call.Header(IdempotencyHeader.Name), call.Header(IdempotencyHeader.RetryName));
        if (IdempotencyHeader.TryParse(key, retry, prepares, out var identity, out isRetry) is { } wrong)
        {
            return KvStatus.BadRequest(wrong);
        }

        command = command with { WriteIdentity = identity };
        return null;
    }

    private CallOptions Options(RpcCall call, bool hasForward, bool forward, bool stale = false, bool isRetry = false)
    {
        // The gateway gets less time than the caller's deadline leaves, so that an error still reaches the caller: a quarter less, but at
        // most AnswerGraceMs less. A timeout of 0 means the node's default, so a deadline that has just passed becomes 1 ms.
        var timeoutMs = call.Remaining is { TotalMilliseconds: var remainingMs }
            ? (int)Math.Clamp(remainingMs - Math.Min(remainingMs / 4, AnswerGraceMs), 1, int.MaxValue)
            : 0;
        var caller = CallerOf(call);
        var trace = new GrpcTrace(served.Traffic, call, caller);
        call.AtEnd += trace.End;
        return new CallOptions(hasForward ? forward : limits.ForwardDefault, stale, timeoutMs, isRetry) { Caller = caller, Trace = trace };
    }
}
