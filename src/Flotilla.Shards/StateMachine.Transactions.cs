using Flotilla.Raft;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Transactions;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <content>
/// The steps of transactions (docs/internals/transactions.md). A share runs as any batch does. At a Prepare its changes become a part,
/// instead of being written.
/// </content>
public sealed partial class StateMachine
{
    private readonly RemovalMarks _removalMarks;
    private TransactionStep? _step; // Set while its share runs, so also in a pause.
    private Part? _prepared; // by that step
    private Part? _finishing;

    /// <summary>The shard's parts and decisions.</summary>
    public TransactionTable Transactions { get; } = new();

    /// <summary>Whether a read of one key must wait; see <see cref="Part.HoldsUp"/>.</summary>
    internal bool HoldsUp(ReadOnlyMemory<byte> key, LogIndex firstLook) =>
        Transactions.HolderOf(key)?.HoldsUp(firstLook, LogTimeMs) == true;

    /// <summary>A part that holds up a key that a page has, or would have if it existed; null for none.</summary>
    internal Part? ObstacleOf(ScanRequest request, ScanPage page, LogIndex firstLook) => request.Keys is { } keys
        ? keys.Where(key => HoldsUp(key, firstLook)).Select(Transactions.HolderOf).FirstOrDefault()
        : Transactions.Parts.FirstOrDefault(part => part.HoldsUp(firstLook, LogTimeMs) && (request.Counts || Array.Exists(part.Keys, key =>
            key.Span.StartsWith(request.Prefix.Span) && ByKey.Compare(key, request.From) >= 0
            && (!page.More || ByKey.Compare(key, page.Records[^1].Key) <= 0))));

    // See ScanPage.Absences. The page has its records in the order of the keys.
    private ulong AbsencesOf(IReadOnlyList<ReadOnlyMemory<byte>> keys, ScanPage page)
    {
        var (hash, next) = (new StableHash(0), 0);
        foreach (var key in page.More || page.Code != ResultCode.Ok || page.Records.Count == keys.Count ? [] : keys)
        {
            if (next < page.Records.Count && page.Records[next].Key.Span.SequenceEqual(key.Span))
            {
                next++;
                continue;
            }

            // Under one pin a key stays as it is, whatever happens to those that share its mark.
            var mark = _store.TryGet(key.Span, out var expired) ? expired.Version
                : Transactions.HolderOf(key)?.Version ?? StretchOf(Slot.Of(key.Span)) with { Sub = _removalMarks.Of(key.Span) };
            hash.Add(((ulong)mark.SlotEpoch << 32) | mark.ModeEpoch);
            hash.Add(mark.Counter);
            hash.Add(mark.Sub);
        }

        return hash.Value;
    }

    private bool MeetsLock(in Command command) => command.Kind switch
    {
        CommandKind.Transact => false, // Its name may have a result, and otherwise gets a conflict.
        CommandKind.RedisBatch when RedisBatch.Decode(in command).ReadsByPattern =>
            Transactions.PartsIn(SlotSet.Of([Slot.Of(command.Key.Span)])).Any(),
        _ => KeysOf(command).Any(key => Transactions.HolderOf(key) is not null),
    };

    // A share has keys of several slots, and each has its own epoch.
    private Version VersionFor(ReadOnlyMemory<byte> key, Version version) =>
        _step is null && _finishing is null ? version : version with { SlotEpoch = Ownership.EpochOf(Slot.Of(key.Span)) };

    // Begins or continues a step. As for a Redis batch, the result means nothing if it pauses.
    private CommandResult Transact(in Command command, Version version, int room)
    {
        var step = _step ?? TransactionStep.Of(in command);
        if (_step is null && !TryBegin(step, version))
        {
            return Conflict.Of(Transactions.Floor);
        }

        var result = step.Share.Kind == CommandKind.Atomic ? ExecuteAll(step.Share, version) : Run(step.Share, version, room, out _);
        _step = _redisBatch is null ? null : step;
        if (NotRun.Is(in result) && !NeedsMoreRoom(step, in result))
        {
            return Conflict.Of(Transactions.Floor); // It pauses, or its session has no room for the replies now.
        }

        if (step.MakesPart)
        {
            Transactions.Add(_prepared!);
            _prepared = null;
            return TransactionStep.Prepared(version, in result);
        }

        var commits = result.Code == ResultCode.Ok && !NotRun.Is(in result);
        if (step.Parts.Count > 0)
        {
            Transactions.Add(new Decision(step.Attempt, Entry.Index, commits ? step.Parts : []));
            Transactions.Commits += commits ? 1 : 0;
        }

        return commits ? result with { Version = step.Attempt.Mark } : result;
    }

    // The gateway has offered less than the most room for replies, so another attempt would not help.
    private static bool NeedsMoreRoom(TransactionStep step, in CommandResult notRun) =>
        NotRun.CauseOf(in notRun) == NotRunCause.NoRoomForReply
        && RedisBatchCodec.HeadOf(step.Share.Value).ReplyBytes < RedisBatch.MaxReplyBytes;

    // Only now are all its records in memory.
    private bool TryBegin(TransactionStep step, Version version)
    {
        var keys = KeysOf(step.Share);
        if (!Transactions.Admits(step, _budget.Limits)
            || keys.Any(key => SlotRefusal(Slot.Of(key.Span), stale: false) is not null || Transactions.HolderOf(key) is not null))
        {
            return false;
        }

        _step = step;
        _prepared = !step.MakesPart ? null : new Part(step.Attempt, Entry.Index, LogTimeMs)
        {
            Version = version,
            DueMs = keys.Select(ExpiryThere).Where(dueMs => dueMs > LogTimeMs).DefaultIfEmpty(long.MaxValue).Min(),
            IsPin = step.Kind == StepKind.Pin,
            IsOfRedis = step.Share.Kind == CommandKind.RedisBatch,
            Keys = [.. keys.Skip(1).Select(static key => key.ToArray())],
        };
        return true;
    }

    // Null if it has requested records from the disk. It then begins again, and finds some of its parts gone.
    private CommandResult? Settle(Settlement settlement)
    {
        switch (settlement)
        {
            case Settlement.Finish finish when !finish.Attempts.All(one => TryFinish(one.Id, one.Committed)):
                return null;
            case Settlement.Abort abort:
                return new CommandResult(ResultCode.Ok, default, Transactions.Abort(abort, Entry.Index).ToCommand().Value);
            case Settlement.Forget forget:
                Transactions.Forget(forget);
                break;
        }

        return CommandResult.Of(ResultCode.Ok);
    }

    private bool TryFinish(UInt128 attempt, LogIndex committed)
    {
        if (Transactions.PartOf(attempt) is not { } part)
        {
            return true;
        }

        var changes = part.Index == committed ? part.Changes : [];
        if (!_store.Fetch(changes.Where(static change => !change.IsNew).Select(static change => change.Key)))
        {
            return false;
        }

        (var logTimeMs, LogTimeMs, _finishing) = (LogTimeMs, part.LogTimeMs, part);
        foreach (var change in changes)
        {
            // Only after a recovery does a shard give up slots with parts.
            if (Ownership.EpochOf(Slot.Of(change.Key.Span)) != 0)
            {
                Write(in change, part.Version);
                EntryWork += Work.OfCommand + Work.OfRecords(change.Bytes, arguments: 1);
            }
        }

        (LogTimeMs, _finishing) = (logTimeMs, null);
        Transactions.Remove(part);
        _expiry.Unlocked();
        return true;
    }
}
