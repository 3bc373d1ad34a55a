using System.Runtime.CompilerServices;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>One attempt of a request, at one endpoint.</summary>
/// <remarks>
/// A cancellation ends only the caller's wait. The attempt keeps its connection and its permit (its share of the connection limit) until
/// the node has answered, because the node still works on the request. Otherwise callers that give up on a slow node would send it new
/// requests on new connections.
/// </remarks>
/// <param name="request">The request.</param>
/// <param name="pool">The connections to the endpoint.</param>
/// <param name="options">The client's options.</param>
/// <param name="read">Creates the result from a successful answer. It must not keep the answer's memory.</param>
internal sealed class Attempt<T>(KvRequest request, ConnectionPool pool, FlotillaClientOptions options, Func<Http1Response, T> read)
{
    private const string NoRoute = "there is no such route: is this a Flotilla node?";
    private const int NotJoinedPauseMs = 1000;

    // How long a node is avoided after it has closed a connection, which a stopping node does after each answer. Such a node accepts
    // requests for 0.25 s, and then finishes open ones for at most 1 s (docs/clients/retries.md). A client that kept using it would need
    // a new connection for each request, and lose requests when the node stops listening.
    private const int LeavingPauseMs = 1500;

    // The node's deadline is this much earlier than the client's, so that the node's last answer still arrives.
    private const int AnswerGraceMs = 1000;

    // Once the caller has left, the attempt must not touch the request's body or call `read`, since both belong to the caller.
    private readonly Lock _gate = new();
    private Stage _stage;

    private enum Stage
    {
        Connecting,
        Sent,
        Answered,
        Abandoned,
    }

    /// <summary>Whether a node that does not lead the shard forwards the request; null leaves this to the node.</summary>
    public bool? Forward { get; init; }

    /// <summary>Released when the attempt no longer needs its connection.</summary>
    public ConnectionLimit.Permit? Permit { get; init; }

    /// <summary>Learns the mode of the key's shard from the answer.</summary>
    public WriteKeys? Keys { get; init; }

    /// <summary>Makes the attempt. If the reply is null, the attempt succeeded and has a value.</summary>
    /// <param name="timeLeft">The time that the call has left; above zero.</param>
    /// <param name="cancel">Ends the wait.</param>
    /// <exception cref="OperationCanceledException">The token was cancelled, and no attempt of this request can have an effect.</exception>
    public ValueTask<(Reply? Reply, T? Value)> RunAsync(TimeSpan timeLeft, CancellationToken cancel) =>
        cancel.CanBeCanceled ? WaitAsync(SendAsync(timeLeft).AsTask(), cancel) : SendAsync(timeLeft);

    private static TimeSpan Min(TimeSpan a, TimeSpan b) => a < b ? a : b;

    private static async Task IgnoreAsync(Task abandoned) => await abandoned.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    private async ValueTask<(Reply? Reply, T? Value)> WaitAsync(Task<(Reply? Reply, T? Value)> sending, CancellationToken cancel)
    {
        await ((Task)sending).WaitAsync(cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var reached = sending.IsCompleted ? Stage.Answered : Abandon();
        if (reached == Stage.Answered)
        {
            return await sending;
        }

        _ = IgnoreAsync(sending);
        if (reached != Stage.Sent && !request.IsRetry)
        {
            throw new OperationCanceledException(cancel); // Nothing was ever sent, so the request has no effect.
        }

        var message = reached == Stage.Sent
            ? $"interrupted while waiting for {pool.Endpoint}"
            : "interrupted while checking the outcome of an earlier attempt";
        return (new Reply(Said.Nothing, new CallError("interrupted", message, 0)), default);
    }

    /// <summary>Returns how far the attempt had come.</summary>
    private Stage Abandon()
    {
        lock (_gate)
        {
            var reached = _stage;
            _stage = Stage.Abandoned;
            return reached;
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<(Reply? Reply, T? Value)> SendAsync(TimeSpan timeLeft)
    {
        Http1Connection? connection = null;
        try
        {
            var began = options.TimeProvider.GetTimestamp();
            var timeout = Min(AttemptTimeout(), timeLeft);
            connection = await pool.RentAsync(Min(options.ConnectTimeout, timeLeft), timeout);
            timeout = Min(timeout, timeLeft - options.TimeProvider.GetElapsedTime(began));
            if (timeout <= TimeSpan.Zero)
            {
                throw new Http1Exception(Reached.NotSent, timedOut: true, $"{pool.Endpoint} did not answer in time", cause: null);
            }

            if (!TryEncode(connection, timeout))
            {
                return default; // The caller has left, so nobody reads this result.
            }

            var response = await connection.ExchangeAsync(timeout);
            if (connection.IsReusable)
            {
                pool.Trust();
            }
            else
            {
                pool.Avoid(TimeSpan.FromMilliseconds(LeavingPauseMs));
            }

            Keys?.Note(request, response.IsRegisterMode);
            return response.Status is >= 200 and < 300 ? Read(response) : (ReplyIn(response), default);
        }
        catch (Http1Exception failure)
        {
            return (ReplyToFailure(failure, wasConnected: connection is not null), default);
        }
        finally
        {
            if (connection is not null)
            {
                pool.Return(connection);
            }

            Permit?.Dispose();
        }
    }

    private TimeSpan AttemptTimeout() => request switch
    {
        { IsWrite: false } => options.ReadAttemptTimeout,
        { IsAdministrative: true } => options.Timeout, // Such a request may not be retried, so it gets all the time.
        _ => options.WriteAttemptTimeout,
    };

    /// <summary>Copies the request into the connection. False if the caller has left.</summary>
    private bool TryEncode(Http1Connection connection, TimeSpan timeout)
    {
        var token = options.Credentials?.Token;
        var grace = Min(TimeSpan.FromMilliseconds(AnswerGraceMs), timeout / 4);
        lock (_gate)
        {
            if (_stage == Stage.Abandoned)
            {
                return false;
            }

            _stage = Stage.Sent;
            connection.Request.ResetWrittenCount();
            request.Encode(connection.Request, pool.Name, Forward, timeout - grace, token, options.Name);
            return true;
        }
    }

    private (Reply? Reply, T? Value) Read(Http1Response response)
    {
        lock (_gate)
        {
            if (_stage == Stage.Abandoned)
            {
                return default;
            }

            _stage = Stage.Answered;
        }

        try
        {
            return (null, read(response));
        }
        catch (JsonException garbled)
        {
            // The request succeeded, but its result can't be read. So a write is in doubt, and a read fails.
            var error = new CallError("bad_answer", $"the response is malformed: {garbled.Message}", response.Status);
            return (new Reply(request.IsWrite || request.IsAdministrative ? Said.Nothing : Said.Refused, error), default);
        }
    }

    private Reply ReplyIn(Http1Response response)
    {
        var problem = ProblemAnswer.Of(response); // Without a problem document, the status alone decides.
        var reply = Reply.Of(request, ProblemAnswer.ErrorOf(response, problem), problem);
        if (reply.Error.Code is "not_joined")
        {
            // The node belongs to no cluster. Other endpoints may, so they are preferred for a while.
            pool.Avoid(TimeSpan.FromMilliseconds(NotJoinedPauseMs));
        }

        var usualPause = TimeSpan.FromMilliseconds(100 + (100 * options.TimeProvider.Jitter()));
        return (response.Status, reply.Error.Code) switch
        {
            _ when reply.Said == Said.Nothing => reply, // A proxy may have sent it, and another endpoint may answer at once.
            // The answer is not about a record but about an unknown route.
            (404, _) when reply.Said != Said.Result =>
                new Reply(Said.Refused, new CallError(problem?.Code ?? "bad_answer", problem?.Detail ?? NoRoute, 404)),
            (412, _) => reply with { Version = reply.Version ?? response.ETag },
            (503, "not_joined" or "no_quorum") => reply, // The node has already waited.
            (429, _) => reply with { RetryAfter = response.RetryAfter ?? usualPause },
            (503, _) => reply with { RetryAfter = response.RetryAfter },
            _ => reply,
        };
    }

    private Reply ReplyToFailure(Http1Exception failure, bool wasConnected)
    {
        // Other endpoints are preferred at least for this long.
        var pause = TimeSpan.FromMilliseconds(failure switch
        {
            { TimedOut: true } => 2000,
            { Reached: Reached.NotSent } => 500,
            _ => 250,
        });
        if (wasConnected)
        {
            pool.Suspect(pause);
        }
        else
        {
            pool.SuspectUnreached(pause);
        }

        var code = failure switch
        {
            { IsWrongPort: true } => FinalRefusals.WrongPort,
            { TimedOut: true } => "timeout",
            { InnerException: HandshakeException } => FinalRefusals.TlsFailed,
            { Reached: Reached.NotSent } => "unreachable",
            _ => "broken_connection",
        };
        var said = failure.Reached == Reached.Unclear ? Said.Nothing : Said.NotNow;
        var error = new CallError(code, failure.Message, 0)
        {
            IsCertificateRefused = failure.InnerException is HandshakeException { IsCertificateRefused: true },
        };
        return new Reply(said, error) { NobodyThere = failure.Refused, IsUnusable = failure.IsFinal };
    }
}
