using System.Runtime.InteropServices;
using Flotilla.Contracts.Protos;
using Flotilla.Node;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server.Grpc;

/// <summary>Reads the commands of a Batch call, and writes its answer.</summary>
internal sealed class KvBatch(BatchRequest request, KvCommands reader)
{
    private readonly List<int> _indexes = []; // The index in the request of each of the Commands. An empty item has no command.

    /// <summary>The commands, in order.</summary>
    public List<Command> Commands { get; } = [];

    /// <summary>The combined command of an atomic batch. It has no meaning for other batches.</summary>
    public Command Atomic { get; private set; }

    /// <summary>Reads all commands. Returns null, or the status for the client if one is invalid.</summary>
    /// <param name="idempotencyKey">The idempotency key from the call's metadata.</param>
    public RpcStatus? Read(WriteIdentity? idempotencyKey)
    {
        if (request.Commands.Count > IGateway.MaxBatch)
        {
            return KvStatus.Of(Problems.TooLarge, $"A batch has at most {IGateway.MaxBatch} commands. Nothing was written.");
        }

        for (var index = 0; index < request.Commands.Count; index++)
        {
            if (request.Commands[index].CommandCase == BatchCommand.CommandOneofCase.None)
            {
                continue;
            }

            if (Read(request.Commands[index], out var command) is { } problem)
            {
                return problem with { Message = $"commands[{index}]: {problem.Message}" };
            }

            Commands.Add(command);
            _indexes.Add(index);
        }

        if (request.Atomic)
        {
            var refusal = AtomicRequest.Refusal(Commands, request.Commands.Count, idempotencyKey, out var atomic);
            Atomic = atomic;
            return refusal is { } refused ? KvStatus.Of(refused) : null;
        }

        // The commands are independent writes, so each gets an identity of its own, which is derived from the idempotency key.
        var keyProblem = IdempotencyHeader.NameAll(
            idempotencyKey, CollectionsMarshal.AsSpan(Commands), CollectionsMarshal.AsSpan(_indexes));
        return keyProblem is null ? null : KvStatus.BadRequest(keyProblem);
    }

    /// <summary>The result of each command, in the order of the request.</summary>
    /// <param name="answers">The answers, after <see cref="BatchAnswerLimit.Share"/> has processed them.</param>
    /// <param name="types">The value types that <c>BatchAnswerLimit.Share</c> returned.</param>
    public BatchResponse ToResponse(Answer[] answers, string?[]? types)
    {
        var response = new BatchResponse();
        response.Results.Capacity = request.Commands.Count;
        var nextAnswer = 0;
        for (var index = 0; index < request.Commands.Count; index++)
        {
            if (nextAnswer < answers.Length && _indexes[nextAnswer] == index)
            {
                response.Results.Add(ResultOf(request.Commands[index], answers[nextAnswer], types?[nextAnswer]));
                nextAnswer++;
            }
            else
            {
                response.Results.Add(new BatchResult()); // An empty item gets an empty result.
            }
        }

        return response;
    }

    private RpcStatus? Read(BatchCommand item, out Command command)
    {
        command = default;
        return item switch
        {
            { Get: { } get } => get.Stale || get.HasForward ? OptionNotAllowed : reader.Read(get, out command),
            { Put: { } put } => put.Prepare || put.HasForward ? OptionNotAllowed : reader.Read(put, out command),
            { Expire: { } expire } => expire.HasForward ? OptionNotAllowed : reader.Read(expire, out command),
            { Check: { } check } => request.Atomic ? reader.Read(check, out command)
                : KvStatus.BadRequest("A check is only allowed in an atomic batch. Nothing was written."),
            _ => item.Delete.Prepare || item.Delete.HasForward ? OptionNotAllowed : reader.Read(item.Delete, out command),
        };
    }

    private static RpcStatus OptionNotAllowed =>
        KvStatus.BadRequest("Set stale and forward on the batch, not on its commands. "
            + "A batch does not support prepare. Nothing was written.");

    private static BatchResult ResultOf(BatchCommand command, in Answer answer, string? type)
    {
        if (answer.Result.Code == ResultCode.Ok || (answer.Result.Code == ResultCode.NotFound && command.Delete is not null))
        {
            return command switch
            {
                { Get: not null } => new BatchResult { Get = KvCommands.Got(answer, new ShownValue(answer.Result.Value, type)) },
                { Put: { } put } => new BatchResult { Put = KvCommands.Done(put, answer) },
                { Expire: { } expire } => new BatchResult { Expire = KvCommands.Done(expire, answer) },
                { Check: not null } => new BatchResult { Check = new CheckResponse() },
                _ => new BatchResult { Delete = KvCommands.Done(command.Delete, answer) },
            };
        }

        var status = KvStatus.Of(answer);
        var failure = new Failure { Status = (int)status.Code, Message = status.Message };
        foreach (var (name, value) in status.Trailers!)
        {
            failure.Trailers.Add(name, value);
        }

        return new BatchResult { Failure = failure };
    }
}
