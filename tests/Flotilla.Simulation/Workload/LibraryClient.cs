using System.Globalization;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Http;
using Flotilla.Linearizability;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Simulation.Nodes;
using Outcome = Flotilla.Calls.Outcome;

namespace Flotilla.Simulation.Workload;

/// <summary>
/// A client that writes through the .NET library. The library names writes with idempotency keys, and retries them through any
/// gateway when an answer is lost. Its own code (<see cref="RequestRetryPolicy"/>, <see cref="WriteKeys"/>) decides about retries.
/// HTTP is not simulated.
/// </summary>
internal sealed class LibraryClient(World world, Workload workload, Chance chance, int number)
{
    private static readonly FlotillaClientOptions Options = new()
    {
        Endpoints = [new HostPort("g0", 1), new HostPort("g1", 1)],
        Timeout = TimeSpan.FromSeconds(4.5),
        RefusedPatience = TimeSpan.FromSeconds(4.5),
    };

    // The client's clock may be wrong, sometimes by more than keys allow for.
    private readonly long _clockAheadMs = chance.Hit(0.2) ? chance.Between(-20_000, 20_000) : 0;
    private readonly Random _pauses = new((int)(chance.Next() >> 33));
    private WriteKeys? _keys;

    /// <summary>
    /// Executes a write and returns the result; null if it is unknown. The first attempt goes to <paramref name="first"/>, if given.
    /// </summary>
    public void Carry(ClientRequest request, Action<CommandResult?> done, SimulatedNode? first)
    {
        _keys ??= new WriteKeys(Options, $"c{number}-", WallMs);
        var retryPolicy = new RequestRetryPolicy(RequestOf(request), _keys, Options, _pauses.NextDouble);
        Send(new Call(request, retryPolicy, new WriteStory(world, request), done), first);
    }

    private void Send(Call call, SimulatedNode? first = null)
    {
        if (!call.RetryPolicy.Begins(Since(call)))
        {
            End(call, null);
            return;
        }

        var (attempt, sent) = (++call.Attempts, call.RetryPolicy.Next);
        var command = call.Request.ToCommand() with { WriteIdentity = KeyOf(sent.IdempotencyKey!) };
        var left = Options.Timeout - Since(call);
        chance.Pick(workload.Gateways).Carry(
            command, sent.IsRetry, left, call.Story, outcome => Answered(call, attempt, sent, outcome), first);

        // A connection may break at any time, and its request continues.
        if (chance.Hit(world.AnswersGetLost && !workload.Stopping ? 0.15 : 0))
        {
            world.Scheduler.After(chance.Between(500, 100_000), () => Answered(call, attempt, sent, null));
        }
    }

    private void Answered(Call call, int attempt, KvRequest sent, Outcome? outcome)
    {
        if (attempt != call.Attempts || call.RetryPolicy.End is not null || call.Answered == attempt)
        {
            return;
        }

        call.Answered = attempt;
        var reply = outcome is { } said ? ReplyOf(sent, in said) : new Reply(Said.Nothing, new CallError("broken_connection", "", 0));
        if (reply.Said == Said.KeySettled && chance.Hit(0.3))
        {
            // An attempt through another node may still be under way, and arrive when the log serves again.
            var command = call.Request.ToCommand() with { WriteIdentity = KeyOf(sent.IdempotencyKey!) };
            world.Scheduler.After(chance.Between(1_000, 4_000_000), () =>
                chance.Pick(workload.Gateways).Carry(command, isRetry: true, TimeSpan.FromSeconds(1), null, late =>
                {
                    if (late is { } reported)
                    {
                        call.Story.Reported(in reported);
                    }
                }));
        }

        if (outcome is { Code: ResultCode.Ok } || !call.RetryPolicy.Answered(reply, Options.Endpoints[0], Since(call)))
        {
            End(call, outcome);
        }
        else
        {
            world.Scheduler.After((long)call.RetryPolicy.Pause.TotalMicroseconds + 1, () => Send(call));
        }
    }

    private static void End(Call call, Outcome? outcome)
    {
        var result = call.RetryPolicy.End?.Outcome switch
        {
            CallOutcome.Unknown => null,
            CallOutcome.Unavailable => CommandResult.Of(ResultCode.NoQuorum),
            _ => outcome?.Result,
        };
        call.Story.Ended(result, call.Attempts);
        call.Done(result);
    }

    private long WallMs() => Nodes.NodeClock.EpochMs + (world.Scheduler.NowUs / 1000) + _clockAheadMs;

    private TimeSpan Since(Call call) => TimeSpan.FromMicroseconds(world.Scheduler.NowUs - call.Request.StartUs);

    private static KvRequest RequestOf(ClientRequest request) => new()
    {
        Method = request.Kind switch { OperationKind.Delete => "DELETE", OperationKind.Increment => "POST", _ => "PUT" },
        Key = Keys.Bytes(request.Key),
        IfMatch = request.Kind == OperationKind.CompareAndSwap && !request.Expected.IsNone ? $"{request.Expected}" : null,
        IfAbsent = request.Kind == OperationKind.CompareAndSwap && request.Expected.IsNone,
    };

    // The header's format: KEY;life=SECONDS;until=MILLISECONDS.
    private static WriteIdentity.ByKey KeyOf(string header)
    {
        var parts = header.Split(';');
        var lifeMs = long.Parse(parts[1]["life=".Length..], CultureInfo.InvariantCulture) * 1000;
        var untilMs = long.Parse(parts[2]["until=".Length..], CultureInfo.InvariantCulture);
        return new WriteIdentity.ByKey(Keys.Bytes(parts[0]), new KeyTerms(lifeMs, 0), untilMs);
    }

    // Answers like the HTTP server.
    private static Reply ReplyOf(KvRequest sent, in Outcome outcome)
    {
        var (status, code) = outcome.Code switch
        {
            ResultCode.NotFound => (404, "not_found"),
            ResultCode.VersionMismatch => (412, "version_mismatch"),
            ResultCode.BadRequest or ResultCode.KeyReused => (400, "bad_request"),
            ResultCode.KeyExpired => (409, "key_expired"),
            ResultCode.UnsupportedInMode => (409, "unsupported_in_mode"),
            ResultCode.NotLeader => (409, "not_leader"),
            ResultCode.TooLarge => (413, "too_large"),
            ResultCode.Overloaded => (429, "overloaded"),
            ResultCode.Indeterminate or ResultCode.SessionExpired => (504, "indeterminate"),
            _ => (503, "no_quorum"),
        };
        var version = outcome.Result.Version;
        var problem = new Problem("", "", status, null, code)
        {
            LogTimeMs = outcome.Code == ResultCode.KeyExpired && version.Counter > 0 ? (long)version.Counter : null,
            Stretch = outcome.Code == ResultCode.KeyExpired ? LogKeys.NameOf(version) : null,
            Forgotten = outcome.Code == ResultCode.SessionExpired ? true : null,
        };
        return Reply.Of(sent, new CallError(code, "", status), problem);
    }

    private sealed class Call(ClientRequest request, RequestRetryPolicy retryPolicy, WriteStory story, Action<CommandResult?> done)
    {
        public ClientRequest Request => request;

        public RequestRetryPolicy RetryPolicy => retryPolicy;

        public WriteStory Story => story;

        public Action<CommandResult?> Done => done;

        public int Attempts { get; set; }

        /// <summary>The last attempt that had an outcome.</summary>
        public int Answered { get; set; }
    }
}
