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
    // Two nodes with stale routes may name each other as leader, which would make the client loop between them (hazard 54). So only a few
    // leader hints are followed at once, and later ones after a pause.
    private const int HintsFollowedAtOnce = 3;

    // How often a refused idempotency key is replaced at once.
    private const int KeysLearnedAtOnce = 3;

    private KvRequest _request = keys.WithNew(request);
    private CallError _last = new("timeout", "the call timed out before anything could be sent", 0);
    private bool _requestsKeys = true;
    private bool _wasAnyoneListening;
    private int _hintsFollowed;
    private int _keysReplaced;
    private int _unusable; // Attempts at endpoints with a wrong port or a rejected certificate.
    private CallError? _unusableError;
    private HashSet<HostPort>? _closed; // The endpoints at which nothing listens.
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
        return options.Timeout - elapsed > LeastForAttempt() || GiveUp();
    }

    /// <summary>Ends the request, because all connections stayed in use for as long as it could wait.</summary>
    public void FoundNoConnection()
    {
        // The failure of an earlier attempt says why the connections are in use.
        if (Attempts == 0)
        {
            var message = $"the call waited too long behind other calls, which share {options.MaxConnections} connections (maxConnections)";
            _last = new CallError("timeout", message, 0);
        }

        _ = GiveUp();
    }

    /// <summary>
    /// Takes the answer to a request for a key. Null if the shard issues none for such a write; the write is then sent without
    /// one, to be refused.
    /// </summary>
    public void Issued(string? key, HostPort by)
    {
        Attempts++;
        (_request, _requestsKeys, Hint, Pause) = (keys.WithIssued(_request, key), key is not null, by, TimeSpan.Zero);
    }

    /// <summary>Takes the result of a failed attempt. False if the request has ended.</summary>
    public bool Answered(Reply reply, HostPort by, TimeSpan elapsed)
    {
        // A request for a key writes nothing, so it counts as a read. A write is Own if it has an idempotency key, and else Plain.
        var naming = Prepares || !_request.IsWrite ? Naming.Read : _request.IdempotencyKey is null ? Naming.Plain : Naming.Own;
        var verdict = Verdicts.Of(naming, reply.Said, _request.IsRetry);
        if (Prepares && verdict == Verdict.Answer)
        {
            Issued(null, by);
            return true;
        }

        Attempts++;
        (Hint, Pause) = (null, TimeSpan.Zero);
        _attemptTook = elapsed - _attemptBegan;
        _wasAnyoneListening |= !reply.NobodyThere;
        if (verdict == Verdict.Again && FinalRefusals.IsDenial(reply.Error.Status, reply.Error.Code))
        {
            // The write is in doubt, and this caller may no longer ask for its outcome.
            _last = reply.Error;
            return GiveUp();
        }

        // A case that returns has decided what happens next. One that breaks leads to the usual retry below. GiveUp and Ends set the
        // result and return false.
        switch (verdict)
        {
            case Verdict.Again when _request.IsAdministrative && reply.Said == Said.Nothing:
                Doubt ??= reply.Error;
                break;
            case Verdict.Answer when _request.IsAdministrative && Doubt is not null:
                // The lost attempt may have caused this refusal, as in "the shard exists already".
                _last = reply.Error;
                return GiveUp();
            case Verdict.Answer when reply.Said == Said.Nothing:
                return Ends(CallOutcome.Unknown, reply.Error);
            case Verdict.Answer:
                return Ends(reply.Outcome, reply.Error, reply.Version);
            case Verdict.Lost:
                return GiveUp();
            case Verdict.Anew when reply.LogTimeMs > 0 && ++_keysReplaced > KeysLearnedAtOnce:
                return Ends(CallOutcome.Failed, reply.Error);
            case Verdict.Anew when reply.LogTimeMs > 0:
                // Certainly no attempt was executed: starts anew, with an end time by the shard's clock.
                _request = keys.WithLaterEnd(_request, reply.LogTimeMs);
                _last = reply.Error;
                return true;
            case Verdict.Anew:
                // The key was for an earlier shard or mode, and no attempt was executed, so the write starts again with a new key.
                Doubt = null;
                keys.Learn(_request, reply.Stretch);
                _request = keys.WithNew(_request with { IdempotencyKey = null, IsRetry = false });
                if (++_keysReplaced <= KeysLearnedAtOnce)
                {
                    (Hint, _last) = (by, reply.Error);
                    return true;
                }

                break;
            case Verdict.InDoubt:
                Doubt ??= reply.Error;
                _request = _request with { IsRetry = true };
                if (reply.Error.IsForgotten)
                {
                    _last = reply.Error;
                    return GiveUp();
                }

                break;
            case Verdict.Again when reply.Error.Status == 429 && !_request.WaitsForCapacity:
                _last = reply.Error;
                return GiveUp();
            case Verdict.Again when reply.Leader is { } leader && leader != by:
                (Hint, _last) = (leader, reply.Error);
                Pause = ++_hintsFollowed > HintsFollowedAtOnce ? Backoff(_hintsFollowed, jitter()) : TimeSpan.Zero;
                return true;
            default:
                break;
        }

        if (NoEndpointIsUsable(reply, by))
        {
            return Doubt is null ? Ends(CallOutcome.Failed, _unusableError!) : GiveUp();
        }

        // An earlier answer says more than a timeout or a refused connection.
        _last = reply.Error.Status == 0 && _last.Status > 0 ? _last : reply.Error;

        // Another endpoint may work, so it is tried at once. The client pauses after it has tried all of them.
        Pause = reply.RetryAfter ?? (Attempts < options.Endpoints.Count ? TimeSpan.Zero : Backoff(Attempts - 1, jitter()));
        var isClusterDown = !_wasAnyoneListening && Attempts >= options.Endpoints.Count && elapsed > options.RefusedPatience;
        return (Pause <= options.Timeout - elapsed && !isClusterDown) || GiveUp();
    }

    /// <summary>
    /// Notes a reply. True if some endpoints have the wrong port or a rejected certificate, and nothing listens at the others. Then no
    /// retry helps.
    /// </summary>
    private bool NoEndpointIsUsable(Reply reply, HostPort by)
    {
        if (!reply.IsUnusable && !reply.NobodyThere)
        {
            _unusable = 0;
            _closed = null;
        }
        else if (reply.IsUnusable && options.Endpoints.Contains(by))
        {
            _unusable++;
            _unusableError = reply.Error;
        }
        else if (options.Endpoints.Contains(by))
        {
            (_closed ??= []).Add(by);
        }

        return _unusable > 0 && _unusable + (_closed?.Count ?? 0) >= options.Endpoints.Count;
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
    private bool GiveUp() => Doubt is { } doubt ? Ends(CallOutcome.Unknown, WithLastResponse(doubt)) : Ends(CallOutcome.Unavailable, _last);

    // The latest response explains why the outcome is still unknown.
    private CallError WithLastResponse(CallError doubt) => _last is { Status: > 0 } answer && answer != doubt
        ? doubt with { Message = $"{doubt.Message}; a later retry was answered with {answer.Status}: {answer.Message}" }
        : doubt;

    private bool Ends(CallOutcome outcome, CallError error, string? version = null)
    {
        End = (outcome, error, version);
        return false;
    }
}
