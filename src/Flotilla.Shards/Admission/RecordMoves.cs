using Flotilla.Data;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Admission;

/// <summary>
/// Recognizes <em>record moves</em>: atomic batches that delete a record, and add no more data than they remove. A leader accepts them when
/// a quota is full or a disk is low, so that job queues can drain.
/// </summary>
/// <remarks>
/// Only records whose versions the batch checks before its first write count as removed. The batch therefore either finds those records
/// as they are now, or fails, whatever other writes are in flight.
/// </remarks>
internal sealed class RecordMoves(ReplicaContext context) : ReplicaPart(context)
{
    private const int LongestCounterBytes = 20; // "-9223372036854775808"

    /// <summary>Whether the batch may be a move, but the records that would show it are on disk. Requests those records.</summary>
    public bool AwaitsRecords(List<Command>? batch) =>
        ChecksOfRemoved(batch) is [_, ..] checks && !Machine.Store.Fetch(checks.Select(static check => check.Key));

    /// <summary>Whether the batch certainly does not increase the total size of the keys that <paramref name="counts"/> selects.</summary>
    public bool IsMove(List<Command>? batch, Func<ReadOnlyMemory<byte>, bool> counts)
    {
        var checks = ChecksOfRemoved(batch);
        if (checks.Count == 0 || AwaitsRecords(batch))
        {
            return false;
        }

        var removedBytes = 0L;
        foreach (var check in checks)
        {
            if (!Machine.Store.TryGet(check.Key.Span, out var record) || record.Version != check.Expected)
            {
                // A worker that has lost the race for a job must learn that now, and not after its retries have timed out.
                return CanNeverHold(check);
            }

            removedBytes += counts(check.Key) ? check.Key.Length + record.Value.Length : 0;
        }

        var deleted = KeysOf(batch!, CommandKind.Delete);
        return batch!.Where(command => counts(command.Key)).Sum(command => MostBytesAdded(command, deleted)) <= removedBytes;
    }

    /// <summary>Whether the batch either fails, or removes a record whose key <paramref name="counts"/> selects.</summary>
    public static bool Removes(List<Command>? batch, Func<ReadOnlyMemory<byte>, bool> counts) =>
        ChecksOfRemoved(batch).Exists(check => counts(check.Key));

    // The leading checks of records that the batch deletes or overwrites; empty unless it deletes at least one of them.
    private static List<Command> ChecksOfRemoved(List<Command>? batch)
    {
        if (batch is not [{ Kind: CommandKind.Check }, ..])
        {
            return [];
        }

        var deleted = KeysOf(batch, CommandKind.Delete);
        var overwritten = KeysOf(batch, CommandKind.Put);
        var checks = batch
            .TakeWhile(static command => command.Kind == CommandKind.Check)
            .Where(check => !check.Expected.IsNone && (deleted.Contains(check.Key) || overwritten.Contains(check.Key)))
            .DistinctBy(static check => check.Key, SameBytes.Instance)
            .ToList();
        return checks.Exists(check => deleted.Contains(check.Key)) ? checks : [];
    }

    private static HashSet<ReadOnlyMemory<byte>> KeysOf(List<Command> batch, CommandKind kind) =>
        new(batch.Where(command => command.Kind == kind).Select(static command => command.Key), SameBytes.Instance);

    private long MostBytesAdded(Command command, HashSet<ReadOnlyMemory<byte>> deleted)
    {
        if (!ParsedCommand.MayGrow(in command, Stays))
        {
            return 0;
        }

        return command.Key.Length + (command.Kind == CommandKind.Increment ? LongestCounterBytes : command.Value.Length);

        // An increment after a delete creates the record again.
        bool Stays(ReadOnlyMemory<byte> key) =>
            !deleted.Contains(key) && Machine.Store.Fetch(key.Span) && Machine.Store.TryGet(key.Span, out _);
    }

    // For a check that fails now. Only a later log entry or a prepared transaction could still give the record the expected version.
    private bool CanNeverHold(Command check)
    {
        var isFromThePast = check.Expected.Counter <= LastApplied.Value
            || check.Expected.SlotEpoch < Machine.InSlotOf(check.Key.Span, Version.None).SlotEpoch;
        return isFromThePast && Machine.Transactions.HolderOf(check.Key)?.Version.Counter != check.Expected.Counter;
    }
}
