using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Shards.State;
using Flotilla.Shards.State.ExactlyOnce;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.Apply;

/// <summary>
/// Executes one command of a log entry, by handing it to the executor for its kind. It also makes retries safe: the result of a write is
/// stored under the write's session or idempotency key, and a retry gets that result instead of running again.
/// </summary>
/// <remarks>
/// <para>The order matters. A command for a slot that is not owned has no effect, and leaves its session unchanged. So does a batch whose
/// guard fails. Then a command that was executed before gets its stored result, and is not executed again.</para>
/// <para>A Redis batch that pauses has no result yet. Its command comes here again, and is admitted again, since nothing has
/// changed.</para>
/// </remarks>
internal sealed class CommandExecutor
{
    private readonly StateMachine _machine;
    private readonly EntryContext _entry;
    private readonly PlainExecutor _plain;
    private readonly AtomicExecutor _atomic;
    private readonly RedisExecutor _redis;
    private readonly TransactionExecutor _transactions;

    public CommandExecutor(StateMachine machine, EntryContext entry)
    {
        _machine = machine;
        _entry = entry;
        _plain = new PlainExecutor(machine, entry);
        _atomic = new AtomicExecutor(entry, _plain);
        _redis = new RedisExecutor(machine, entry);
        _transactions = new TransactionExecutor(machine, entry, _atomic, _redis);
    }

    /// <inheritdoc cref="RedisExecutor.Paused"/>
    public RedisBatchRun? PausedBatch => _redis.Paused;

    /// <summary>Begins or continues the entry's present command. Returns its result; null if it has paused.</summary>
    /// <param name="parsed">The command. The records that it names are in memory.</param>
    /// <param name="database">Whether its whole database is in memory too.</param>
    /// <param name="wantsResult">False if nobody reads the result, which may then be incomplete.</param>
    public CommandResult? Execute(in ParsedCommand parsed, RangeFetch database, bool wantsResult)
    {
        if (parsed.Settlement is { } settlement)
        {
            return _transactions.Settle(settlement);
        }

        // In the leaderless modes quorum and async, commands in the log change no records.
        if (_machine.Epochs.State.IsRunning)
        {
            return _machine.WhileEpochRuns(parsed.Command);
        }

        var result = ExecuteOnce(in parsed, database, wantsResult);

        // The time of a slot may be held, so that no record expires while a script runs. Any write to the slot ends that hold.
        if (result is not null && _machine.Guards.Holds.Any && parsed.Command.NamesKey)
        {
            Array.ForEach(parsed.Slots(), _machine.Guards.Holds.End);
        }

        // A stored result has the version from an earlier entry. If the shard was recovered from a lost majority since, its records have
        // new versions, and the result must report the new one.
        if (wantsResult && result is { } stored && stored.Version.Counter != _entry.Index.Value)
        {
            return _machine.Renamed(in stored, parsed.Command);
        }

        return result;
    }

    private CommandResult? ExecuteOnce(in ParsedCommand parsed, RangeFetch database, bool wantsResult)
    {
        var identity = parsed.Command.WriteIdentity;
        switch (identity)
        {
            case WriteIdentity.Opening opening:
                var session = new SessionId(_entry.Index, (uint)_machine.Renewal.SubOf((uint)_entry.Position));
                return _machine.Sessions.Open(session, opening.Terms, _machine.LogTimeMs);
            case WriteIdentity.Closing closing:
                return _machine.Sessions.Close(closing.Session, _machine.LogTimeMs);
        }

        var slot = parsed.Slot;
        if (_machine.SlotRefusal(slot, stale: false) is { } refusal)
        {
            return refusal;
        }

        // A batch with Lua scripts has a guard, which checks that the slot is still as the scripts saw it at the leader.
        // Guards and locks are checked only when a batch begins, and not when it continues after a pause.
        if (parsed.Redis?.Head.Guard is { } guard && PausedBatch is null
            && _machine.Guards.RefusalOf(slot, guard, TimeOfGuarded(in parsed)) is { } cause)
        {
            return CommandResult.Of(cause);
        }

        if (_machine.Transactions.HasParts && PausedBatch is null && _transactions.MeetsLock(in parsed))
        {
            return CommandResult.Of(ResultCode.Locked);
        }

        var terms = new CommandTerms(_entry.VersionIn(slot), _machine.LogTimeMs) { Database = database };
        return identity switch
        {
            WriteIdentity.InSession name => ExecuteInSession(in parsed, name, slot, terms),
            WriteIdentity.ByKey name => ExecuteByKey(in parsed, name, slot, in terms),
            _ => Dispatch(in parsed, terms with { WantsResult = wantsResult }),
        };
    }

    private CommandResult? ExecuteInSession(in ParsedCommand parsed, WriteIdentity.InSession name, Slot slot, CommandTerms terms)
    {
        if (_machine.MoveRules.SessionKeyOf(name, slot) is not { } session)
        {
            return CommandResult.Of(ResultCode.SessionExpired);
        }

        if (!_machine.Sessions.Admits(session, name, slot, terms.NowMs, out var known))
        {
            return known;
        }

        // A session stores the complete replies of a transaction step, and of a Redis batch in the present format. So they must fit there.
        var storesRedisReplies = parsed is { Step: null, Redis.Head.Form: > BatchForm.Earlier };
        if (storesRedisReplies || parsed.Step is not null)
        {
            terms = terms with { ReplySpace = _machine.Sessions.FreeSpaceOfAdmitted() };
        }

        if (Dispatch(in parsed, in terms) is not { } result)
        {
            return null;
        }

        var stored = storesRedisReplies ? _redis.UpToLastChange(in result) : ValueToStore(parsed.Kind, in result);
        _machine.Sessions.Record(name, slot, result with { Value = stored });
        return result;
    }

    private CommandResult? ExecuteByKey(in ParsedCommand parsed, WriteIdentity.ByKey name, Slot slot, in CommandTerms terms)
    {
        var time = _machine.Ownership.Time;
        if (!_machine.IdempotencyKeys.Admits(name, parsed.Command, slot, terms.NowMs, out var identity, out var known, time))
        {
            return known;
        }

        // A key that the cluster has issued is valid for one stretch: a period in which the slot has neither moved nor been in a leaderless
        // mode.
        if (LogKeys.TryRead(name.Key.Span, out var stretch) && stretch.CompareTo(_machine.StretchOf(slot)) < 0)
        {
            return CommandResult.Of(new Reason.StretchEnded(_machine.StretchOf(slot)));
        }

        if (Dispatch(in parsed, in terms) is not { } result)
        {
            return null;
        }

        // A conflict is not stored, because the next attempt has the same idempotency key.
        if (result.Reason is not Reason.Conflict)
        {
            var stored = result with { Value = ValueToStore(parsed.Kind, in result) };
            _machine.IdempotencyKeys.Record(name, identity, slot, stored, terms.NowMs, time);
        }

        return result;
    }

    private CommandResult? Dispatch(in ParsedCommand parsed, in CommandTerms terms)
    {
        if (!parsed.IsBatch)
        {
            return _plain.Execute(parsed.Command, in terms, _machine.Writer);
        }

        if (parsed.Step is { } step)
        {
            return _transactions.Execute(in parsed, step, terms);
        }

        var batchTerms = parsed.Redis?.Head.Guard is null ? terms : terms with { NowMs = TimeOfGuarded(in parsed) };
        var origin = new WriteOrigin(batchTerms.NowMs, IsRedis: parsed.Redis is not null);
        var records = new Destination.Records(_entry, origin, spansSlots: false);
        return parsed.Atomic is { } commands
            ? _atomic.Execute(commands, in batchTerms, records)
            : _redis.Execute(in parsed, in batchTerms, records);
    }

    // A batch with a guard runs at the time of its slot, but not before the time that its scripts have seen.
    private long TimeOfGuarded(in ParsedCommand parsed) =>
        Math.Max(_machine.Guards.Holds.TimeOf(parsed.Slot), ScriptTrace.TimeOf(parsed.Redis!) ?? 0);

    private static ReadOnlyMemory<byte> ValueToStore(CommandKind kind, in CommandResult result) =>
        kind == CommandKind.RedisBatch ? RedisBatch.Kept(in result) : result.Value;
}
