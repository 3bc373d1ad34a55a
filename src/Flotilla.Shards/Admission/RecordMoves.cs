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

    /// <summary>
    /// Whether the batch certainly does not increase the total size of the keys that <paramref name="isCounted"/> selects. That includes a
    /// batch which is certain to fail.
    /// </summary>
    public bool IsMove(List<Command>? batch, Func<ReadOnlyMemory<byte>, bool> isCounted)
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
                // A batch that is certain to fail adds nothing, and is let through. So a worker that has lost the race for a job learns
                // that now, and not after its retries have timed out.
                return CanNeverSucceed(check);
            }

            removedBytes += isCounted(check.Key) ? check.Key.Length + record.Value.Length : 0;
        }

        var deleted = KeysOf(batch!, CommandKind.Delete);
        return batch!.Where(command => isCounted(command.Key)).Sum(command => MostBytesAdded(command, deleted)) <= removedBytes;
    }

    /// <summary>Whether the batch either fails, or removes a record whose key <paramref name="isCounted"/> selects.</summary>
    public static bool Removes(List<Command>? batch, Func<ReadOnlyMemory<byte>, bool> isCounted) =>
        ChecksOfRemoved(batch).Exists(check => isCounted(check.Key));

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
        if (!ParsedCommand.MayGrow(in command, ExistsAndIsNotDeleted))
        {
            return 0;
        }

        return command.Key.Length + (command.Kind == CommandKind.Increment ? LongestCounterBytes : command.Value.Length);

        // An increment after a delete creates the record again.
        bool ExistsAndIsNotDeleted(ReadOnlyMemory<byte> key) =>
            !deleted.Contains(key) && Machine.Store.Fetch(key.Span) && Machine.Store.TryGet(key.Span, out _);
    }

    // For a check that fails now. Only a later log entry or a prepared transaction could still give the record the expected version.
    private bool CanNeverSucceed(Command check)
    {
        // A version's counter is the index of the log entry that wrote it, and its slot epoch rises whenever the slot moves.
        var presentSlotEpoch = Machine.InSlotOf(check.Key.Span, Version.None).SlotEpoch;
        var isFromThePast = check.Expected.Counter <= LastApplied.Value || check.Expected.SlotEpoch < presentSlotEpoch;
        if (!isFromThePast)
        {
            return false;
        }

        var preparedVersion = Machine.Transactions.HolderOf(check.Key)?.Version;
        return preparedVersion?.Counter != check.Expected.Counter;
    }
}
