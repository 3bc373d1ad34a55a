using Flotilla.Calls.Sessions;
using Flotilla.Contracts.Calls;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls;

/// <summary>
/// Executes a write at most once, although it may be sent repeatedly (RIFL: Lee et al., SOSP 2015). All attempts carry the same
/// <i>name</i>, by which the shard deduplicates them. The name is the client's idempotency key, or else a sequence number in a session of
/// this process at the shard. <see cref="Verdicts"/> says what to do after each answer.
/// <para>A write is <i>in doubt</i> if an earlier attempt may have been executed. Such a write must keep its name. Any other write may
/// start <i>anew</i> under another name. A <i>register mode</i> is a leaderless mode (quorum or async), and a period in such a mode is an
/// <i>epoch</i>.</para>
/// </summary>
/// <remarks>
/// <para>A write in doubt may have been sent to a shard that never had its slot. That shard has not executed the attempt, but it could
/// execute a delayed one if the slot arrives there. So once no other write needs the session, it is closed at that shard. From then on the
/// shard's log executes nothing under the old name. If the next refusal says that the slot has still never been there, no attempt was
/// executed or ever will be. (A shard that did have the slot knows where it went, and the write follows.)</para>
/// <para>In a register mode the log executes nothing, and a write's name is its version (<see cref="RegisterNames"/>). A write
/// that is not in doubt uses the log or the registers, whichever the shard uses now. It may switch, because
/// <see cref="ResultCode.InOtherMode"/> says that nothing was executed. That code also settles a write in doubt: a write in a
/// session was not executed before the epoch, and its session ends then; a write of an earlier epoch was not part of it.</para>
/// </remarks>
public sealed class WriteCall : ClientCall
{
    /// <summary>
    /// The greatest difference between the clocks of two leaders that is allowed for. When a leader with a faster clock takes
    /// over, the log time jumps by the difference. A key could then be forgotten while its write is still retried.
    /// </summary>
    private const double ClockSkewMs = 50_000;

    private const string TooManyWritesMessage =
        "too many writes of this process wait for answers of the shard; nothing was written, try again a little later";
    private const string ResultForgottenMessage =
        "an attempt ended without an answer, and the shard no longer has its result: it was written once or not at all";

    private readonly SessionBook _book;
    private readonly Command _command; // The client's original command.
    // The caller has chosen the shard, so the write stays with that shard even if it starts anew.
    private readonly bool _isBound;
    private string? _doubt; // Why an earlier attempt may have been executed; null if none may.
    private bool _needsSession;
    private Ticket _ticket;
    private GroupId _group; // The Raft group of the ticket's shard.

    // While the write waits for a session: the shard's sessions, and how many openings had finished when the wait began.
    private (ShardSessions Sessions, int Openings)? _awaited;
    private Closing? _closing;
    private bool _wasSentAfterClosing; // The attempt was sent after the session was closed.
    private RegisterName? _name; // The register name that the shard in _namedAt issued.
    private ShardId _namedAt;
    private int _votersWithoutResult; // How many voters no longer know the write's register epoch.

    /// <summary>Creates a call, which does not begin yet.</summary>
    /// <param name="book">The sessions of this process.</param>
    /// <param name="request">The write: a plain one, one with an idempotency key, or the opening or closing of a session.</param>
    /// <param name="inDoubt">Another process may have executed an earlier attempt.</param>
    public WriteCall(SessionBook book, in ReplicaRequest request, bool inDoubt = false)
        : base(book.Targets, in request)
    {
        _book = book;
        _command = request.Command;
        _isBound = request.Shard != default;
        _doubt = inDoubt ? "the write was sent before, and its answer is not known" : null;
        _needsSession = _command.WriteIdentity is null;
        if (_command.WriteIdentity is WriteIdentity.ByKey key)
        {
            Wanted = request with { Command = _command with { WriteIdentity = key with { IsRetry = inDoubt } } };
        }
    }

    /// <summary>The sessions that this call uses. No two steps that use the same book may run at the same time.</summary>
    public SessionBook Book => _book;

    /// <summary>An earlier attempt may have been executed.</summary>
    public bool IsInDoubt => _doubt is not null;

    /// <summary>Called at the end with the outcome and the time.</summary>
    internal Action<Outcome, Instant>? Ended { get; init; }

    // Whether the client has named the write. Then only the client may give it another name.
    private bool IsNamedByClient =>
        _command.WriteIdentity is WriteIdentity.NameWanted or WriteIdentity.ByRegister or WriteIdentity.SameWrite;

    /// <summary>The call of a write whose first attempt was part of a batch. It continues with <see cref="ClientCall.Answered"/>.</summary>
    /// <param name="book">The sessions of this process.</param>
    /// <param name="attempt">The write with its name.</param>
    /// <param name="target">Where it was sent.</param>
    /// <param name="ticket">Its place in a session, which the call will end; default if it has an idempotency key.</param>
    internal static WriteCall AfterAttempt(SessionBook book, in ReplicaRequest attempt, in Target target, Ticket ticket)
    {
        var original = ticket.Session is null ? attempt : attempt with { Command = attempt.Command with { WriteIdentity = null } };
        var call = new WriteCall(book, in original)
        {
            Wanted = attempt,
            _needsSession = false,
            _ticket = ticket,
            _group = target.Route!.Group,
        };
        call.NoteAttempt(in target);
        return call;
    }

    /// <summary>
    /// Extends the life of a key without an end time, so that it outlasts all attempts until a deadline. A retry after the key's life
    /// would execute the write again.
    /// </summary>
    internal static WriteIdentity.ByKey Outlasting(WriteIdentity.ByKey key, Instant deadline, Instant now)
    {
        var neededMs = (long)(Math.Max(0, deadline.MsSince(now)) + ClockSkewMs);
        var isTooShort = key is { UntilMs: 0, Terms.LifeMs: > 0 } && key.Terms.LifeMs < neededMs;
        return isTooShort ? key with { Terms = key.Terms with { LifeMs = neededMs } } : key;
    }

    private protected override Step Send(Instant now)
    {
        ExtendIdempotencyKey(now);
        _wasSentAfterClosing = _closing is { IsDone: true };
        if (_doubt is null)
        {
            NameForModeOf(Target);
        }

        if (_needsSession && TakeSession(now) is { } stepInstead)
        {
            return stepInstead;
        }

        return Retry();
    }

    private protected override Step? Judge(in Outcome outcome, Instant now)
    {
        var identity = Wanted.Command.WriteIdentity;

        // In a register mode the first attempt may only have requested a name. Now send the write under that name.
        if (!IsNamedByClient && identity is WriteIdentity.NameWanted && outcome.Result.DrawnName is { } drawn)
        {
            _name = drawn;
            _namedAt = Target.Route!.Shard;
            Wanted = Wanted with { Command = RegisterNames.First(in _command, _name, Target.Location) };
            return Retry();
        }

        if (identity is WriteIdentity.InSession && outcome.Result.Reason is Reason.Moving ahead)
        {
            // The slot's next owner gets this write in some milliseconds. The first write to a shard waits for a session, so one
            // is opened now.
            _book.Of(ahead.Shard).GetReady(now);
        }

        var said = Answers.SaidIn(in outcome);
        if (said == Said.OtherMode && identity is not WriteIdentity.ByKey)
        {
            _doubt = null; // No attempt was executed or will be.
        }

        switch (Verdicts.Of(Answers.NamingOf(Wanted), said, IsInDoubt))
        {
            case Verdict.Answer:
            case Verdict.Anew when IsNamedByClient:
                return End(in outcome, now);
            case Verdict.InDoubt when identity is WriteIdentity.ByRegister && RegisterNames.NameOf(identity, in outcome) is null:
                return End(in outcome, now); // Without the name of the attempt, a retry would be a second write.
            case Verdict.InDoubt:
                _doubt ??= outcome.Detail ?? "an attempt ended without an answer";
                Wanted = AsRetry(identity, in outcome);
                return null;
            case Verdict.Anew:
                BeginAnew(said);
                return null;
            case Verdict.Lost:
                return AskNextVoterOrGiveUp(in outcome, now);

            // An origin of 0 means that the write has not followed its slot, so the session is at this shard.
            case Verdict.Close when identity is WriteIdentity.InSession { Origin.Value: 0 }:
                CloseSession(said);
                return null;
            default:
                FollowMovedSlot(identity, in outcome);
                return null;
        }
    }

    private protected override Outcome? OutcomeInsteadOfRetry(in Outcome outcome) => _doubt is null && RetryPolicy.NobodyHasSpace
        ? Calls.Outcome.Of(CommandResult.Of(new Reason.NoSpaceHere(NeedsSpace: true)), outcome.Detail, outcome.Leader)
        : null;

    // With an attempt in doubt, a refusal would wrongly tell the client that nothing was written.
    private protected override Outcome GivenUp(in Outcome refusal) =>
        _doubt is null ? refusal : Calls.Outcome.Of(ResultCode.Indeterminate, _doubt, Target.Leader);

    private protected override Step End(in Outcome outcome, Instant now)
    {
        _closing?.End();
        _ticket.End();
        Ended?.Invoke(outcome, now);
        return base.End(in outcome, now);
    }

    /// <summary>Handles a replica that no longer has the result of a write in doubt. Returns null to ask another voter.</summary>
    private Step? AskNextVoterOrGiveUp(in Outcome outcome, Instant now)
    {
        if (Target.IsOpen)
        {
            _votersWithoutResult++;
            if (_votersWithoutResult < Target.Route!.Voters.Count)
            {
                return null; // The next voter may still know the result, until it ends the epoch too.
            }
        }

        return End(Calls.Outcome.Of(ResultCode.SessionExpired, $"{ResultForgottenMessage}: {_doubt}", outcome.Leader), now);
    }

    private void ExtendIdempotencyKey(Instant now)
    {
        if (Wanted.Command.WriteIdentity is WriteIdentity.ByKey key)
        {
            Wanted = Wanted with { Command = Wanted.Command with { WriteIdentity = Outlasting(key, Deadline, now) } };
        }
    }

    /// <summary>Names a write that is not in doubt for the shard's log or for its registers, whichever the shard uses now.</summary>
    private void NameForModeOf(in Target target)
    {
        var shard = target.Route!.Shard;
        if (_ticket.Session is { } session && session.Shard != shard)
        {
            DropName(); // At another shard the name is unknown, or belongs to another session.
        }

        if (_namedAt != shard)
        {
            _name = null; // The name is unknown in another shard's epoch.
        }

        if (_command is not { WriteIdentity: null, NamesKey: true })
        {
            return; // Only a write of a key that the client has not named can switch between the log and the registers.
        }

        if (target.IsOpen)
        {
            DropName();
            _needsSession = false;
            Wanted = Wanted with { Command = RegisterNames.First(in _command, _name, target.Location) };
        }
        else if (Wanted.Command.WriteIdentity is WriteIdentity.ByRegister or WriteIdentity.NameWanted)
        {
            DropName();
        }
    }

    /// <summary>Removes the name. Nothing was executed under it, so the write may get another one.</summary>
    private void DropName()
    {
        _ticket.End();
        _ticket = default;
        _needsSession = true;
        Wanted = Wanted with { Command = _command with { WriteIdentity = null } };
    }

    /// <summary>Gives the write a sequence number in a session. Returns null if the write can be sent now, or else the next step.</summary>
    private Step? TakeSession(Instant now)
    {
        var sessions = _book.Of(Target.Route!.Shard);
        var hasWaited = _awaited is { } awaited && awaited.Sessions == sessions && awaited.Openings < sessions.Openings;
        _awaited = null;
        if (hasWaited && sessions.IsInOtherMode)
        {
            RetryPolicy.NoteOtherMode(Target, sessions.LastRefusal);
            return Pause(now);
        }

        switch (sessions.Take(now, out _ticket))
        {
            case TicketAnswer.Full:
                return End(Calls.Outcome.OfFullQueue(TooManyWritesMessage, Target.Leader), now);
            case TicketAnswer.Opening when now >= Deadline:
                return End(RetryPolicy.OutOfTime(Target.Route, sessions.LastRefusal), now);
            case TicketAnswer.Opening:
                // The target may change before the session is open.
                _awaited = (sessions, sessions.Openings);
                WaitMs = Deadline.MsSince(now);
                News = Target.TableNews;
                WaitsForSession = true;
                return Step.Wait;
            default:
                _needsSession = false;
                _group = Target.Route.Group;
                Wanted = Wanted with { Command = Wanted.Command with { WriteIdentity = _ticket.WriteIdentity } };
                return null;
        }
    }

    /// <summary>Results in a session stay at its shard, so retries go there too. Results of idempotency keys move with the slot.</summary>
    private ReplicaRequest AsRetry(WriteIdentity? identity, in Outcome outcome) => identity switch
    {
        WriteIdentity.InSession inSession => Wanted with
        {
            Shard = Wanted.Shard == default ? _ticket.Session!.Shard : Wanted.Shard,
            Command = Wanted.Command with { WriteIdentity = inSession with { IsRetry = true } },
        },
        WriteIdentity.ByRegister => Wanted with
        {
            Shard = Target.Route!.Shard,
            Command = _command with { WriteIdentity = new WriteIdentity.SameWrite(RegisterNames.NameOf(identity, in outcome)!.Value) },
        },
        _ => Wanted,
    };

    private void BeginAnew(Said said)
    {
        if (said == Said.NameExpired && _ticket.Session is { } session)
        {
            _book.Of(session.Shard).Forget(session);
        }

        _closing?.End();
        _closing = null;
        _name = null;
        DropName();
        Wanted = Wanted with { Shard = _isBound ? Wanted.Shard : default };
    }

    /// <summary>Handles a write in doubt at a shard that never had its slot: closes the session there, and then starts anew.</summary>
    private void CloseSession(Said said)
    {
        // A refusal from before the closing does not say what the log has executed until then.
        if (_wasSentAfterClosing)
        {
            _doubt = null;
            BeginAnew(said);
            return;
        }

        _closing ??= new Closing(_book, _ticket.Session!);
        if (Target.Route!.Group == _group)
        {
            _closing.Try(Deadline); // Another group with the same shard number does not know the session.
        }
    }

    /// <summary>
    /// Follows a write in doubt whose slot has moved. If an attempt was executed, its result has moved too, under the group that
    /// opened the session. Each shard names the next one, which got the slot later, so this ends.
    /// </summary>
    private void FollowMovedSlot(WriteIdentity? identity, in Outcome outcome)
    {
        if (IsInDoubt && identity is WriteIdentity.InSession inSession && outcome.Result.Reason is Reason.Moved moved)
        {
            var origin = inSession.Origin == default ? Target.Route!.Group : inSession.Origin;
            Wanted = Wanted with
            {
                Shard = moved.Shard,
                Command = Wanted.Command with { WriteIdentity = inSession with { Origin = origin } },
            };
        }
    }
}
