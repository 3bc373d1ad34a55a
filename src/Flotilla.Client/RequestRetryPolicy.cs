using Flotilla.Contracts;
using Flotilla.Contracts.Calls;

namespace Flotilla.Client;

/// <summary>
/// Decides about retries of one request, as a deterministic state machine. It receives the result of each attempt, and returns
/// what to do next. <see cref="RequestSender"/> has the connections and the clock; the simulator uses this class too. The rules
/// are in <see cref="Verdicts"/>, which nodes share.
/// </summary>
/// <remarks>
/// <para>A read can always be retried, and so can a write that was certainly not executed. After a broken connection, a timeout,
/// 500 or 504, a write is <em>in doubt</em>: it may have been executed. Without an idempotency key it then ends as
/// <see cref="CallOutcome.Unknown"/>. With a key it is sent again, marked as a retry. Its result is then what the store knows
/// about its execution, or <see cref="CallOutcome.Unknown"/>.</para>
/// <para>Shards in the modes quorum and async only accept idempotency keys that they have issued. Such a key is the write's
/// version, so all attempts are one write. Once an answer names such a mode, each write takes two requests, until an answer names
/// another mode. If a write is in doubt when the shard enters or leaves such a mode, it starts anew if the shard says that it was
/// not executed and never will be. If the shard can't say so, the outcome is unknown.</para>
/// </remarks>
internal sealed class RequestRetryPolicy(KvRequest request, WriteKeys keys, FlotillaClientOptions options, Func<double> jitter)
{
    // Two nodes with stale routes may name each other as leader, which would make the client loop between them. So only a few leader
    // hints are followed at once, and later ones after a pause.
    private const int HintsFollowedAtOnce = 3;

    // How often a refused idempotency key is replaced at once.
    private const int KeysReplacedAtOnce = 3;

    private KvRequest _request = keys.WithNew(request);
    private CallError _lastError = new("timeout", "the call timed out before anything could be sent", 0);
    private bool _requestsKeys = true; // False once the shard has declined to issue an idempotency key for this write.
    private bool _wasAnyoneListening;
    private int _hintsFollowed;
    private int _keysReplaced;
    private int _unusableAttempts; // Attempts at endpoints with a wrong port or a rejected certificate.
    private CallError? _unusableError;
    private HashSet<HostPort>? _closedEndpoints; // The endpoints at which nothing listens.
    private TimeSpan _attemptBegan;
    private TimeSpan _attemptTook;

    /// <summary>The next attempt: the request itself, or a request for an idempotency key.</summary>
    public KvRequest Next => Prepares ? _request with { Prepares = true } : _request;

    /// <summary>The next attempt only requests a key. Pass the key to <see cref="Issued"/>.</summary>
    public bool Prepares => _requestsKeys && keys.MustBeIssued(_request);

    /// <summary>The endpoint for the next attempt; null for the usual one.</summary>
    public HostPort? Hint { get; private set; }

    /// <summary>How long to wait before the next attempt.</summary>
    public TimeSpan Pause { get; private set; }

    /// <summary>How many attempts have ended.</summary>
    public int Attempts { get; private set; }

    /// <summary>Why an earlier attempt may have been executed; null if certainly none was.</summary>
    public CallError? Doubt { get; private set; }

    /// <summary>The result, once the request has ended; else null.</summary>
    public (CallOutcome Outcome, CallError Error, string? Version)? End { get; private set; }

    /// <summary>
    /// The least time for another attempt at a write that was refused. A shorter one could end without an answer, and put in doubt a
    /// write that was certainly not executed.
    /// </summary>
    public static TimeSpan LeastForAnswer(FlotillaClientOptions options) =>
        TimeSpan.FromTicks(Math.Min(2 * TimeSpan.TicksPerSecond, options.Timeout.Ticks / 4));

    /// <summary>The pause after an attempt: 10 ms, doubled up to 200 ms. A jitter from 0 to 1 chooses from half of it to all.</summary>
    public static TimeSpan Backoff(int attempt, double jitter) =>
        TimeSpan.FromMilliseconds(Math.Min(200, 10 << Math.Min(attempt, 5)) * (0.5 + (jitter / 2)));

    /// <summary>Asks whether another attempt may begin, this long after the call began. False if the time is over.</summary>
    public bool Begins(TimeSpan elapsed)
    {
        _attemptBegan = elapsed;
        if (options.Timeout - elapsed <= LeastForAttempt())
        {
            GiveUp();
            return false;
        }

        return true;
    }

    /// <summary>Ends the request, because all connections stayed in use for as long as it could wait.</summary>
    public void FoundNoConnection()
    {
        // The failure of an earlier attempt says why the connections are in use.
        if (Attempts == 0)
        {
            var message = $"the call waited too long behind other calls, which share {options.MaxConnections} connections (maxConnections)";
            _lastError = new CallError("timeout", message, 0);
        }

        GiveUp();
    }

    /// <summary>
    /// Takes the answer to a request for a key. Null if the shard issues none for such a write; the write is then sent without
    /// one, to be refused.
    /// </summary>
    public void Issued(string? key, HostPort by)
    {
        Attempts++;
        _request = keys.WithIssued(_request, key);
        _requestsKeys = key is not null;
        Hint = by;
        Pause = TimeSpan.Zero;
    }

    /// <summary>Takes the result of a failed attempt. False if the request has ended.</summary>
    public bool Answered(Reply reply, HostPort by, TimeSpan elapsed)
    {
        var verdict = Verdicts.Of(NamingOfAttempt(), reply.Said, _request.IsRetry);
        if (Prepares && verdict == Verdict.Answer)
        {
            Issued(null, by); // The shard has declined to issue a key.
            return true;
        }

        Attempts++;
        Hint = null;
        Pause = TimeSpan.Zero;
        _attemptTook = elapsed - _attemptBegan;
        _wasAnyoneListening |= !reply.NobodyThere;
        switch (verdict)
        {
            case Verdict.Answer:
                EndWithReply(reply);
                break;
            case Verdict.Lost:
                GiveUp();
                break;
            case Verdict.Again:
                RepeatAttempt(reply, by, elapsed);
                break;
            case Verdict.InDoubt:
                RetryWriteInDoubt(reply, by, elapsed);
                break;
            case Verdict.Anew when reply.LogTimeMs > 0:
                ExtendExpiredKey(reply);
                break;
            case Verdict.Anew:
                RestartWithNewKey(reply, by, elapsed);
                break;
            default:
                ScheduleRetry(reply, by, elapsed);
                break;
        }

        return End is null;
    }

    /// <summary>How the shard can recognize a repetition of the current attempt.</summary>
    private Naming NamingOfAttempt()
    {
        if (Prepares || !_request.IsWrite)
        {
            return Naming.Read; // A request for an idempotency key writes nothing, so it counts as a read.
        }

        return _request.IdempotencyKey is null ? Naming.Plain : Naming.Own;
    }

    /// <summary>Ends the request after a reply that allows no retry.</summary>
    private void EndWithReply(Reply reply)
    {
        if (_request.IsAdministrative && Doubt is not null)
        {
            // An earlier attempt, whose answer was lost, may have caused this refusal, as in "the shard exists already".
            GiveUpAfter(reply);
        }
        else if (reply.Said == Said.Nothing)
        {
            EndWith(CallOutcome.Unknown, reply.Error);
        }
        else
        {
            EndWith(reply.Outcome, reply.Error, reply.Version);
        }
    }

    /// <summary>Handles a reply after which the same attempt can safely be sent again.</summary>
    private void RepeatAttempt(Reply reply, HostPort by, TimeSpan elapsed)
    {
        if (FinalRefusals.IsDenial(reply.Error.Status, reply.Error.Code))
        {
            // The write is in doubt, and this caller is no longer allowed to ask for its outcome.
            GiveUpAfter(reply);
        }
        else if (_request.IsAdministrative && reply.Said == Said.Nothing)
        {
            Doubt ??= reply.Error;
            ScheduleRetry(reply, by, elapsed);
        }
        else if (reply.Error.Status == 429 && !_request.WaitsForCapacity)
        {
            GiveUpAfter(reply);
        }
        else if (Doubt is null && options.GivesUpAt(reply.Error))
        {
            // A write in doubt goes on, because its earlier attempt may yet be executed, and a retry then gets the stored result.
            GiveUpAfter(reply);
        }
        else if (reply.Leader is { } leader && leader != by)
        {
            Hint = leader;
            _lastError = reply.Error;
            _hintsFollowed++;
            Pause = _hintsFollowed > HintsFollowedAtOnce ? Backoff(_hintsFollowed, jitter()) : TimeSpan.Zero;
        }
        else
        {
            ScheduleRetry(reply, by, elapsed);
        }
    }

    /// <summary>The write may have been executed. It is sent again under the same idempotency key, to learn its result.</summary>
    private void RetryWriteInDoubt(Reply reply, HostPort by, TimeSpan elapsed)
    {
        Doubt ??= reply.Error;
        _request = _request with { IsRetry = true };
        if (reply.Error.IsForgotten)
        {
            GiveUpAfter(reply); // The shard no longer knows the result either.
            return;
        }

        ScheduleRetry(reply, by, elapsed);
    }

    /// <summary>The idempotency key had expired by the shard's clock, and no attempt was executed. The key gets a later end time.</summary>
    private void ExtendExpiredKey(Reply reply)
    {
        _keysReplaced++;
        if (_keysReplaced > KeysReplacedAtOnce)
        {
            EndWith(CallOutcome.Failed, reply.Error);
            return;
        }

        _request = keys.WithLaterEnd(_request, reply.LogTimeMs);
        _lastError = reply.Error;
    }

    /// <summary>The idempotency key was for an earlier shard or mode, and no attempt was executed. The write starts again.</summary>
    private void RestartWithNewKey(Reply reply, HostPort by, TimeSpan elapsed)
    {
        Doubt = null;
        keys.Learn(_request, reply.Stretch);
        _request = keys.WithNew(_request with { IdempotencyKey = null, IsRetry = false });
        _keysReplaced++;
        if (_keysReplaced > KeysReplacedAtOnce)
        {
            ScheduleRetry(reply, by, elapsed);
            return;
        }

        Hint = by;
        _lastError = reply.Error;
    }

    /// <summary>Sets the pause before an ordinary retry, or ends the request if a retry is useless or would come too late.</summary>
    private void ScheduleRetry(Reply reply, HostPort by, TimeSpan elapsed)
    {
        CountUnusableEndpoint(reply, by);
        if (NoEndpointIsUsable())
        {
            if (Doubt is null)
            {
                EndWith(CallOutcome.Failed, _unusableError!);
            }
            else
            {
                GiveUp();
            }

            return;
        }

        // An earlier response tells the caller more than a timeout or a refused connection, which have status 0.
        var keepsEarlierError = reply.Error.Status == 0 && _lastError.Status > 0;
        if (!keepsEarlierError)
        {
            _lastError = reply.Error;
        }

        // Another endpoint may work, so it is tried at once. The client pauses after it has tried all of them.
        var hasTriedAll = Attempts >= options.Endpoints.Count;
        Pause = reply.RetryAfter ?? (hasTriedAll ? Backoff(Attempts - 1, jitter()) : TimeSpan.Zero);
        var isClusterDown = !_wasAnyoneListening && hasTriedAll && elapsed > options.RefusedPatience;
        if (isClusterDown || Pause > options.Timeout - elapsed)
        {
            GiveUp();
        }
    }

    /// <summary>Whether some endpoints have the wrong port or a rejected certificate, and nothing listens at the others.</summary>
    private bool NoEndpointIsUsable() =>
        _unusableAttempts > 0 && _unusableAttempts + (_closedEndpoints?.Count ?? 0) >= options.Endpoints.Count;

    /// <summary>Counts an endpoint that is unusable or at which nothing listens. Any other reply resets the counts.</summary>
    private void CountUnusableEndpoint(Reply reply, HostPort by)
    {
        if (!reply.IsUnusable && !reply.NobodyThere)
        {
            _unusableAttempts = 0;
            _closedEndpoints = null;
        }
        else if (reply.IsUnusable && options.Endpoints.Contains(by))
        {
            _unusableAttempts++;
            _unusableError = reply.Error;
        }
        else if (options.Endpoints.Contains(by))
        {
            _closedEndpoints ??= [];
            _closedEndpoints.Add(by);
        }
    }

    /// <summary>The time that must be left for another attempt, so that a certain refusal does not become an unknown outcome.</summary>
    private TimeSpan LeastForAttempt()
    {
        if (Attempts == 0 || Doubt is not null)
        {
            return TimeSpan.Zero;
        }

        if (_request.IsAdministrative)
        {
            // Nodes don't shorten these requests to the client's deadline, so the next refusal may take as long as the last.
            return _attemptTook + LeastForAnswer(options);
        }

        return _request.IsWrite ? LeastForAnswer(options) : TimeSpan.Zero;
    }

    /// <summary>Stops retrying, and sets the final outcome.</summary>
    private void GiveUp()
    {
        if (Doubt is { } doubt)
        {
            EndWith(CallOutcome.Unknown, WithLastResponse(doubt));
            return;
        }

        EndWith(CallOutcome.Unavailable, _lastError);
    }

    private void GiveUpAfter(Reply reply)
    {
        _lastError = reply.Error;
        GiveUp();
    }

    // The latest response explains why the outcome is still unknown.
    private CallError WithLastResponse(CallError doubt) => _lastError is { Status: > 0 } answer && answer != doubt
        ? doubt with { Message = $"{doubt.Message}; a later retry was answered with {answer.Status}: {answer.Message}" }
        : doubt;

    private void EndWith(CallOutcome outcome, CallError error, string? version = null) => End = (outcome, error, version);
}
