using System.Globalization;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server.Grpc;

/// <summary>Converts errors to gRPC: the status, the stable code of the HTTP API, and a message.</summary>
internal static class KvStatus
{
    // A negative pushback ends the automatic retries of a gRPC client.
    private static readonly KeyValuePair<string, string> NoRetry = new("grpc-retry-pushback-ms", "-1");

    /// <summary>The request is invalid.</summary>
    public static RpcStatus BadRequest(string message) => Of(Problems.BadRequest, message);

    /// <summary>The status for an error.</summary>
    public static RpcStatus Of(ProblemKind kind, string? detail = null) =>
        RpcStatus.WithCode(kind.Rpc, kind.Code, detail ?? kind.Detail);

    /// <summary>The status for a call that the authorizer has refused.</summary>
    public static RpcStatus Of(AuthRefusal refusal) => Of(Problems.Of(refusal.Code), refusal.Detail);

    /// <summary>The status for a call that is refused because too many calls are in flight.</summary>
    public static RpcStatus Overloaded { get; } = Of(Problems.Overloaded);

    /// <summary>The request is longer than all memory for requests.</summary>
    public static RpcStatus OverMemory { get; } =
        new(Problems.OverMemory.Rpc, Problems.OverMemory.Detail, [new(RpcStatus.CodeTrailer, Problems.OverMemory.Code), NoRetry]);

    /// <summary>
    /// A successful answer. Mode and consistency are in the trailers, because an error has no message and needs them there too.
    /// </summary>
    public static RpcReply<T> Done<T>(T message, Guarantees guarantees)
        where T : class => new(message, RpcStatus.Ok with { Trailers = TrailersOf(guarantees) });

    /// <summary>The status of a result.</summary>
    public static RpcStatus Of(in Answer answer)
    {
        var status = Of(answer.Result, answer.Detail, answer.Leader, answer.LeaderHttp, Guarantees.Of(answer));
        if (AtomicBatch.FailedAt(answer.Result) is not { } index)
        {
            return status;
        }

        return status with
        {
            Message = $"commands[{index}]: {status.Message}",
            Trailers = [.. status.Trailers!, new("flotilla-command", index.ToString(CultureInfo.InvariantCulture))],
        };
    }

    /// <summary>
    /// The status of an unfinished change. A change that has begun continues by itself; the same call again returns its state.
    /// </summary>
    public static RpcStatus Of(ChangeAnswer answer)
    {
        if (answer.Code == ChangeCode.UnderWay)
        {
            var unfinished = answer.Shards.Where(static shard => shard.Code != ChangeCode.Done);
            var progress = string.Join("; ", unfinished.Select(static shard => $"shard {shard.Shard}: {shard.Detail}"));
            return RpcStatus.WithCode(
                RpcCode.DeadlineExceeded, "under_way",
                $"The change has begun and continues by itself ({progress}). Repeat the call to see its state.");
        }

        // One shard has refused the change. The message also names the shards that have made it or begun it.
        var kind = Problems.Of(answer);
        var acceptedShards = string.Join(
            "; ",
            answer.Shards.Where(static shard => shard.Code is ChangeCode.Done or ChangeCode.UnderWay)
                .Select(static shard => $"shard {shard.Shard}: {shard.Detail ?? (shard.Code == ChangeCode.Done ? "done" : "under way")}"));
        return Of(kind, (answer.Detail ?? kind.Detail) + (acceptedShards.Length > 0 ? $" Elsewhere: {acceptedShards}." : ""));
    }

    /// <summary>The status of a scan.</summary>
    public static RpcStatus Of(ScanAnswer answer) =>
        Of(CommandResult.Of(answer.Code), answer.Detail, answer.Leader, answer.LeaderHttp, Guarantees.Of(answer));

    private static RpcStatus Of(in CommandResult result, string? detail, NodeId leader, string? leaderHttp, Guarantees guarantees)
    {
        var kind = Problems.Of(in result);
        List<KeyValuePair<string, string>> trailers = [new(RpcStatus.CodeTrailer, kind.Code), .. TrailersOf(guarantees)];
        if (result is { Code: ResultCode.VersionMismatch, Version: { IsNone: false } version })
        {
            trailers.Add(new("flotilla-version", version.ToString()));
        }

        if (kind == Problems.OverMemory)
        {
            trailers.Add(NoRetry);
        }
        else if (Problems.ExhaustedIn(in result) is { } exhausted)
        {
            trailers.Add(new("flotilla-exhausted", exhausted));
            trailers.Add(NoRetry);
        }

        // An idempotency key can be limited to one stretch (a range of entries) of the shard's log. If that stretch has ended, name the
        // current one, so that the client can make a valid key.
        if (result.Reason is Reason.StretchEnded ended && LogKeys.NameOf(ended.Present) is { } stretch)
        {
            trailers.Add(new("flotilla-stretch", stretch));
        }

        if (result.Code == ResultCode.NotLeader && !leader.IsNone)
        {
            trailers.Add(new("flotilla-leader-node", leader.Value));
            if (leaderHttp is not null)
            {
                trailers.Add(new("flotilla-leader-http", leaderHttp));
            }
        }

        var clockHint = result.Reason is Reason.KeyEnded keyEnded ? $" The shard's clock is at {keyEnded.LogTimeMs} ms since 1970." : "";
        return new RpcStatus(kind.Rpc, (detail ?? kind.Detail) + clockHint, trailers);
    }

    private static List<KeyValuePair<string, string>> TrailersOf(Guarantees guarantees)
    {
        var trailers = new List<KeyValuePair<string, string>>(2);
        if (guarantees.Mode is not null)
        {
            trailers.Add(new("flotilla-mode", guarantees.Mode));
        }

        if (guarantees.Consistency is not null)
        {
            trailers.Add(new("flotilla-consistency", guarantees.Consistency));
        }

        return trailers;
    }
}
