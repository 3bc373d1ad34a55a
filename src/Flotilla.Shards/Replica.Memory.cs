using System.Text;
using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Image;
using Flotilla.Shards.Memory;
using Flotilla.Shards.Redis;

namespace Flotilla.Shards;

/// <content>
/// <para>Full memory (docs/operate/plan.md). All voters hold the same records, so the shard refuses more as soon as one voter is
/// full.</para> <list type="number">
/// <item>Only the replica that decides on a write refuses it: the leader before it proposes, or the coordinator before it stores. Every
/// replica takes what is in the log or comes from a coordinator, whatever its memory. So replicas never differ in what they apply.</item>
/// <item>Only commands that may add records are refused. Deletes, increments of existing counters, expiry, elections,
/// membership changes and snapshots continue. So a full cluster can be emptied.</item>
/// <item>Retries are accepted, because their clients must learn the outcome. There are only as many as writes were
/// under way when the memory ran full. But clients may call any write a retry. So while a voter is far above its
/// budget, retries wait too, and their outcome stays unknown unless it is stored.</item>
/// <item>Moves bring records. No move to this shard begins while a voter is full. One under way waits or is cancelled,
/// unless its slots are frozen: then only little is left to copy.</item>
/// <item>Async replicas that were partitioned may each be within their budget, and together exceed it. So a replica far above its
/// budget gets no more values from the others, and the leader merges no epoch of it unasked, until there is memory again.</item>
/// <item>A received snapshot replaces the state in memory; both never exist together. The snapshot is durable and
/// newer, so nothing is lost if the process dies in between. Until it is loaded, this replica applies nothing and
/// answers no reads. It still votes and stores entries, and leads only if no other replica can.</item>
/// <item>If a snapshot finds no room even so, it is not received. The replica stays behind, and its node keeps running
/// and reports it.</item>
/// </list>
/// </content>
public sealed partial class Replica
{
    private SnapshotMeta? _offered;
    private long _offeredBytes; // in memory
    private bool _isAffordable;

    /// <summary>The live nodes that have no memory for more records. The node sets this on every change.</summary>
    public MemoryLevels Memory
    {
        get;
        set
        {
            field = value;
            _registers.Overfull = value.Overfull;
        }
    } = MemoryLevels.None;

    /// <summary>
    /// By how many bytes the records here may grow before the process is in danger. The node sets this before it passes
    /// on a piece of a snapshot.
    /// </summary>
    public long MemoryRoom { get; set; } = long.MaxValue;

    /// <summary>The snapshot that the leader offers and this node has no memory for; null if there is none.</summary>
    public SnapshotMeta? Unaffordable => !_isAffordable && _offered is { } snapshot && snapshot.Index > LastApplied ? snapshot : null;

    /// <summary>By how many bytes the snapshot that is being received will increase the memory of the records.</summary>
    public long ArrivingBytes => _isAffordable && _offered is { } snapshot && snapshot.Index > LastApplied ? Math.Max(0, Growth) : 0;

    /// <summary>How many of the <see cref="Records"/> have an expiry.</summary>
    public long ExpiringKeys => _machine.ExpiringKeys;

    /// <summary>The state was dropped, and the snapshot that replaces it is being loaded.</summary>
    public bool IsMakingWay => _machine.IsCleared;

    /// <summary>
    /// A snapshot from the leader is durable. True if the state here was dropped for it: then
    /// <see cref="SnapshotInstalled"/> must follow, or the process must end. False if this replica is already past the
    /// snapshot, so it need not be loaded: then <see cref="SnapshotOvertaken"/> follows.
    /// </summary>
    public bool MakeWayFor(SnapshotMeta snapshot)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        if (snapshot.Index <= LastApplied)
        {
            return false;
        }

        _machine.Clear();
        Raft.Reluctant = true;
        return true;
    }

    /// <summary>A received snapshot was not needed here. Its file serves like one that this replica took itself.</summary>
    public void SnapshotOvertaken(SnapshotMeta snapshot, ClockReading clock) =>
        Raft.SnapshotInstalled(snapshot, Raft.Configuration, clock.Now);

    // Counts the memory of the current state as free, since the snapshot replaces it. An old snapshot is never loaded.
    private bool HasMemoryFor(InstallSnapshot offer)
    {
        _offered = offer.Snapshot;
        _offeredBytes = offer.Snapshot.Bytes
            + (ImageReader.RecordsIn(offer.Data) * (RecordMemory.BytesBesideRecord - ImageWriter.BytesBesideRecord));
        _isAffordable = Growth <= MemoryRoom;
        return Unaffordable is null;
    }

    private long Growth => _offeredBytes - RecordMemory.Of(_machine.Records.Bytes, _machine.Records.Count);

    // Overloaded, with the names of the full voters; null if the command may be executed.
    private CommandResult? RefusalForMemory(in Command command)
    {
        if (Memory.Full.Count == 0 || !MayGrow(in command))
        {
            return null;
        }

        var isInDoubt = command.WriteIdentity is WriteIdentity.InSession { IsRetry: true }
            or WriteIdentity.ByKey { IsRetry: true }
            or WriteIdentity.SameWrite;
        var full = string.Join(" and ", VotersAmong(isInDoubt ? Memory.Overfull : Memory.Full));
        return full.Length == 0 ? null : new CommandResult(ResultCode.Overloaded, default, Encoding.ASCII.GetBytes(full));
    }

    private IEnumerable<NodeId> VotersAmong(IReadOnlyList<NodeId> nodes) =>
        nodes.Count == 0 ? [] : nodes.Where(node => Raft.Configuration.IsVoter(node) || EpochVoters.Contains(node));

    private bool MayGrow(in Command command) =>
        command.Kind switch
        {
            CommandKind.Put or CommandKind.PutIfAbsent or CommandKind.CompareAndSwap or CommandKind.LearnKeys => true,
            CommandKind.Increment => !_machine.Store.Fetch(command.Key.Span) || !_machine.Store.TryGet(command.Key.Span, out _),
            CommandKind.Atomic => AtomicBatch.CommandsOf(in command).Exists(inner => MayGrow(in inner)),
            CommandKind.RedisBatch => RedisBatch.CommandsOf(in command).Any(static part => part.Command.Flags.HasFlag(DataFlags.Grows)),
            _ => false,
        }
        && !_machine.TryRecall(in command, outlived: false, out _);
}
