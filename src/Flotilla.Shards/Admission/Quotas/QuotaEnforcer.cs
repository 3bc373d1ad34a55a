using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Shards.Admission.Quotas;

/// <summary>
/// The stage of the <see cref="WritePath"/> that enforces quotas, which limit the bytes under a key prefix. It holds back or refuses the
/// writes that may add to a full quota. Only the leader does so, before it proposes them.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A write to a full quota is refused, unless the quota evicts. Then the write waits for free space.</item>
/// <item>A write also waits while the writes in flight may fill its quota. So only the last write of a burst exceeds a quota.</item>
/// <item>A write that adds nothing passes, and so does a retry whose first attempt may have been executed.</item>
/// <item>The writes to a key keep their order. Redis clients keep it themselves, with one batch for a slot at a time.</item>
/// </list>
/// </remarks>
internal sealed class QuotaEnforcer(ReplicaContext context, WritePath path, QuotaRules rules) : ReplicaPart(context), IWriteStage
{
    private readonly Queue<HeldWrite> _waiting = new();
    private readonly HashSet<ReadOnlyMemory<byte>> _waitingKeys = new(SameBytes.Instance);
    private readonly BytesUnderWay _bytesInFlight = new();
    private readonly RecordMoves _moves = new(context);
    private (LogIndex Applied, long DiskLimit, bool IsDiskShort, bool IsStuck) _stateAtLastCheck;
    private bool _isWoken;

    private enum Judgement
    {
        Passes,
        Waits,
        IsRefused,
    }

    public WaitReason WaitsFor => WaitReason.Quota;

    public Instant NextRelease => HasWaiting && MayHaveChanged ? Now : Instant.Never;

    public bool HasWaiting => _waiting.Count > 0;

    // Whether anything that the waiting writes depend on may have changed since they were last checked.
    private bool MayHaveChanged => _isWoken || _stateAtLastCheck != PresentState;

    private (LogIndex Applied, long DiskLimit, bool IsDiskShort, bool IsStuck) PresentState =>
        (LastApplied, rules.DiskLimit, rules.IsDiskShort, rules.IsEvictionStuck);

    public Verdict Admit(in PendingWrite write)
    {
        if ((!rules.Counts.Any && !HasWaiting) || !Leads)
        {
            return Verdict.Pass;
        }

        switch (Judge(write.Parsed, out var quota))
        {
            case Judgement.Passes:
                return Verdict.Pass;
            case Judgement.IsRefused:
                return new Verdict.Refuse(rules.Refuse(quota));
            case Judgement.Waits when path.CountIn(this) > Options.MaxWaiting / 2:
                return Verdict.QueueFull;
            default:
                var held = new HeldWrite(write, write.Deadline);
                Enqueue(held);
                return new Verdict.Wait(held);
        }
    }

    /// <summary>Has the waiting writes checked again, because a quota's usage has been counted or records were loaded from disk.</summary>
    public void Wake() => _isWoken = true;

    public void Release(ClockReading clock)
    {
        // A replica that no longer leads forgets all writes that it has proposed.
        var settledUpTo = Leads ? LastApplied : new LogIndex(ulong.MaxValue);
        _isWoken |= _bytesInFlight.ForgetUpTo(settledUpTo);
        var mustCheckAgain = HasWaiting && (MayHaveChanged || Now >= path.NextRefusalIn(this));
        if (!mustCheckAgain)
        {
            return;
        }

        _isWoken = false;
        _stateAtLastCheck = PresentState;
        _waitingKeys.Clear();
        for (var left = _waiting.Count; left > 0; left--)
        {
            var write = _waiting.Dequeue();
            var judgement = Judge(write.Parsed, out var quota);
            if (judgement == Judgement.Passes)
            {
                path.Pass(this, write);
            }
            else if (judgement == Judgement.IsRefused || HasTimedOutAtFullQuota(write, quota))
            {
                path.Refuse(write, rules.Refuse(quota, hasTimedOut: judgement == Judgement.Waits));
            }
            else
            {
                Enqueue(write);
            }
        }
    }

    public void ForgetRefused()
    {
        HeldRequests.ForgetRefused(_waiting);
        _isWoken = true;
        if (!HasWaiting)
        {
            _waitingKeys.Clear();
        }
    }

    /// <summary>Notes up to which log entry the admitted writes reach. Call it after writes were proposed.</summary>
    public void Proposed()
    {
        if (_bytesInFlight.HasUnproposed && (!path.Proposals.HasGathered || !Leads))
        {
            _bytesInFlight.NoteProposed(Raft.Log.LastIndex);
            _isWoken |= Raft.Log.LastIndex <= LastApplied;
        }
    }

    // Such a write is refused for its quota, which tells the client more than a timeout would.
    private bool HasTimedOutAtFullQuota(HeldWrite write, int quota) =>
        write.Deadline <= Now && quota != QuotaTable.None && rules.FreeSpaceOf(quota) <= 0;

    private void Enqueue(HeldWrite write)
    {
        _waiting.Enqueue(write);
        if (write.Parsed.Redis is null)
        {
            _waitingKeys.UnionWith(write.Parsed.Keys());
        }
    }

    // Decides on a write, and names the quota that is in its way, if any. If the write passes, its bytes count as in flight.
    private Judgement Judge(ParsedCommand write, out int fullQuota)
    {
        fullQuota = QuotaTable.None;
        if (_waitingKeys.Count > 0 && write.Redis is null && write.Keys().Any(_waitingKeys.Contains))
        {
            return Judgement.Waits;
        }

        var lacksRecord = false;
        var quotas = rules.GrownBy(write, SizeOf).Distinct().ToList();

        // Quotas that can't evict sort first, so that a write does not wait for an eviction only to be refused afterwards.
        foreach (var quota in quotas.OrderBy(rules.FreesSpace))
        {
            bool IsInQuota(ReadOnlyMemory<byte> key) => rules.Table.IndexOf(key.Span) == quota;

            // A batch that removes a record from the quota may exceed the quota a little. In a job queue, such a batch completes one job
            // and enqueues further jobs, and the queue could not drain without it.
            var space = RecordMoves.Removes(write.Atomic, IsInQuota) ? rules.SpaceUntilOverfull(quota) : rules.FreeSpaceOf(quota);
            var hasSpace = space > _bytesInFlight.Of(rules.Counts.All[quota]);
            if (hasSpace || IsRetry(write.Command) || _moves.IsMove(write.Atomic, IsInQuota))
            {
                continue;
            }

            fullQuota = quota;
            lacksRecord |= _moves.AwaitsRecords(write.Atomic);

            // Waiting helps if only the writes in flight are in the way, if a record from the disk may show that the write adds nothing, or
            // if eviction will make space.
            return space > 0 || lacksRecord || rules.FreesSpace(quota) ? Judgement.Waits : Judgement.IsRefused;
        }

        quotas.ForEach(quota => _bytesInFlight.Add(rules.Counts.All[quota], rules.BytesOf(write)));
        return Judgement.Passes;

        // The size of a key's value; null if there is none, or once any record of this write had to be requested from the disk.
        int? SizeOf(ReadOnlyMemory<byte> key)
        {
            lacksRecord |= !Machine.Store.Fetch(key.Span);
            return !lacksRecord && Machine.Store.TryGet(key.Span, out var record) ? record.Value.Length : null;
        }
    }

    // Any client may claim that its write is a retry. So only a retry flag in a node's session is trusted, or a stored result.
    private bool IsRetry(in Command command) =>
        command.WriteIdentity is WriteIdentity.InSession { IsRetry: true } || Machine.TryRecall(in command, out _);
}
