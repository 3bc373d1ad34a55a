using System.Buffers.Text;
using System.Text;
using Flotilla.Contracts.Protos;
using Flotilla.Node;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Rpc;
using Google.Protobuf;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Grpc;

/// <summary>
/// Converts gRPC requests about one record to commands, and results to answers. Each <c>Read</c> method returns null, or the
/// error status for the client if the request is invalid.
/// </summary>
internal sealed class KvCommands(RequestLimits limits)
{
    /// <summary>Reads a Get.</summary>
    public RpcStatus? Read(GetRequest request, out Command command)
    {
        command = Command.Get(request.Key.Memory);
        return KeyRefusal(request.Key, CommandKind.Get);
    }

    /// <summary>Reads a Put.</summary>
    public RpcStatus? Read(PutRequest request, out Command command)
    {
        command = default;
        if (KeyRefusal(request.Key, CommandKind.Put) is { } problem)
        {
            return problem;
        }

        if (RecordRules.TtlMsRefusal(request.TtlMs) is { } badTtl)
        {
            return KvStatus.BadRequest(badTtl);
        }

        var key = request.Key.Memory;
        var hasExpectedVersion = request.ExpectedVersion.Length > 0;
        var hasCondition = hasExpectedVersion || request.OnlyIfAbsent;
        if (request.HasIncrement)
        {
            command = Command.Increment(key, request.Increment, (long)request.TtlMs);
            return hasCondition || !request.Value.IsEmpty ? KvStatus.BadRequest("An increment takes no value and no condition.") : null;
        }

        if (RecordRules.ValueRefusal(request.Value.Length, limits.MaxValueBytes) is { } tooLong)
        {
            return KvStatus.Of(Problems.TooLarge, tooLong);
        }

        if (hasExpectedVersion && request.OnlyIfAbsent)
        {
            return KvStatus.BadRequest("Use either expected_version or only_if_absent, not both.");
        }

        command = Command.Put(key, request.Value.Memory, (long)request.TtlMs) with { KeepsExpiry = request.KeepExpiry };
        command = request.OnlyIfAbsent ? ConditionalWrite.Over(command, null) : command;
        return AddVersionCondition(request.ExpectedVersion, ref command);
    }

    /// <summary>Reads a Delete.</summary>
    public RpcStatus? Read(DeleteRequest request, out Command command)
    {
        command = Command.Delete(request.Key.Memory);
        return KeyRefusal(request.Key, CommandKind.Delete) ?? AddVersionCondition(request.ExpectedVersion, ref command);
    }

    /// <summary>Reads an Expire.</summary>
    public RpcStatus? Read(ExpireRequest request, out Command command)
    {
        command = Command.Expire(request.Key.Memory, (long)request.TtlMs);
        var badTtl = request.HasTtlMs ? RecordRules.TtlMsRefusal(request.TtlMs) : "ttl_ms is missing. 0 removes the expiry.";
        return badTtl is null ? KeyRefusal(request.Key, CommandKind.Expire) : KvStatus.BadRequest(badTtl);
    }

    /// <summary>Reads a check of an atomic batch.</summary>
    public RpcStatus? Read(CheckRequest request, out Command command)
    {
        // An empty version is valid: the check then requires that there is no record.
        var isVersion = Version.TryParse(request.ExpectedVersion, out var expected) || request.ExpectedVersion.Length == 0;
        command = Command.Check(request.Key.Memory, expected);
        return KeyRefusal(request.Key, CommandKind.Check) ?? (isVersion ? null : NotAVersion(request.ExpectedVersion));
    }

    /// <summary>The answer to a read.</summary>
    public static GetResponse Got(in Answer answer, in ShownValue value) => new()
    {
        Value = UnsafeByteOperations.UnsafeWrap(value.Bytes),
        Version = answer.Result.Version.ToString(),
        Type = value.Type ?? "",
        ExpiresAtMs = (ulong)answer.Result.ExpiresAtMs,
    };

    /// <summary>The answer to a change of an expiry.</summary>
    public static ExpireResponse Done(ExpireRequest _, Answer answer) => new() { Version = answer.Result.Version.ToString() };

    /// <summary>The answer to a put or an increment, or to a request for an idempotency key.</summary>
    public static PutResponse Done(PutRequest request, Answer answer)
    {
        if (request.Prepare)
        {
            return new PutResponse { IdempotencyKey = IssuedKey(answer) };
        }

        var response = new PutResponse { Version = answer.Result.Version.ToString() };
        if (request.HasIncrement && Utf8Parser.TryParse(answer.Result.Value.Span, out long number, out _))
        {
            response.Number = number;
        }

        return response;
    }

    /// <summary>The answer to a delete, or to a request for an idempotency key.</summary>
    public static DeleteResponse Done(DeleteRequest request, Answer answer) =>
        request.Prepare ? new DeleteResponse { IdempotencyKey = IssuedKey(answer) }
            : new DeleteResponse { Deleted = answer.Result.Code == ResultCode.Ok };

    private RpcStatus? KeyRefusal(ByteString key, CommandKind kind) =>
        RecordRules.KeyRefusal(key.Length, kind, limits.MaxKeyBytes, out var problem) is { } detail ? KvStatus.Of(problem, detail) : null;

    /// <summary>Adds the condition <c>expected_version</c> if there is one.</summary>
    private static RpcStatus? AddVersionCondition(string text, ref Command command)
    {
        if (text.Length == 0)
        {
            return null;
        }

        var isVersion = Version.TryParse(text, out var expected);
        command = ConditionalWrite.Over(command, expected);
        return isVersion ? null : NotAVersion(text);
    }

    private static RpcStatus NotAVersion(string text) =>
        KvStatus.BadRequest($"'{text}' is not a version: use one that Get or Put returned.");

    private static string IssuedKey(in Answer answer) => Encoding.ASCII.GetString(answer.Result.Value.Span);
}
