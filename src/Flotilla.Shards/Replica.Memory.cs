using System.Text;
using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Image;
using Flotilla.Shards.Memory;
using Flotilla.Shards.Redis;
using Flotilla.Shards.Scripting;
using Flotilla.Shards.Transactions;

namespace Flotilla.Shards;

/// <content>
/// <para>Full memory (docs/operate/plan.md): of overlays, or of records before an upgrade is finished. All voters hold the same, so the
/// shard refuses more as soon as one voter is full.</para> <list type="number">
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
/// </list>
/// </content>
public sealed partial class Replica
{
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

    /// <summary>Why this node's disk takes no more records, for clients; null while it does. The node sets this.</summary>
    public string? DiskRefusal { get; set; }

    /// <summary>This node's disk is so low that what is left must stay for deletes. The node sets this.</summary>
    public bool IsDiskVeryLow { get; set; }

    /// <summary>The number of the <see cref="Records"/> without the hidden ones.</summary>
    public long Keys => Records.Count - _machine.Store.Counts.Hidden.Keys;

    /// <summary>How many of the <see cref="Records"/> have an expiry.</summary>
    public long ExpiringKeys => _machine.ExpiringKeys;

    /// <summary>Those of the <see cref="Records"/> that belong to Redis databases.</summary>
    public RecordCount InDatabases => _machine.Level < FormatLevel.RedisDatabases ? default : _machine.Store.Counts.Databases.Total;

    /// <summary>The shard's Redis databases that have records: the numbered ones and the largest others, 64 at most.</summary>
    public IReadOnlyList<DatabaseSize> Databases() =>
        _machine.Level < FormatLevel.RedisDatabases ? [] : _machine.Store.Counts.Databases.Shown(Ownership.Slots.Slots);

    // Null if there is room for all scripts.
    private RoomShortage? ShortageForScripts()
    {
        var refusal = DiskRefusal is null ? RefusalBy(Memory.Full) : CommandResult.Of(ResultCode.Overloaded);
        return refusal is null ? null : new RoomShortage(refusal.Value, IsSevere: IsDiskVeryLow || VotersAmong(Memory.Overfull).Any());
    }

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
        return RefusalBy(isInDoubt ? Memory.Overfull : Memory.Full);
    }

    private CommandResult? RefusalBy(IReadOnlyList<NodeId> fullNodes)
    {
        var full = string.Join(" and ", VotersAmong(fullNodes));
        return full.Length == 0 ? null : new CommandResult(ResultCode.Overloaded, default, Encoding.ASCII.GetBytes(full));
    }

    private IEnumerable<NodeId> VotersAmong(IReadOnlyList<NodeId> nodes) =>
        nodes.Count == 0 ? [] : nodes.Where(node => Raft.Configuration.IsVoter(node) || EpochVoters.Contains(node));

    /// <summary>Whether a write may need more room for records. A counter that is not in memory counts as new.</summary>
    public bool MayGrow(in Command command) => MayGrow(in command, coldCountersExist: false);

    /// <summary>Whether a write may need more room even if its counters are found on disk. Requests them from there.</summary>
    public bool MayGrowWhateverIsOnDisk(in Command command) => MayGrow(in command, coldCountersExist: true);

    private bool MayGrow(in Command command, bool coldCountersExist)
    {
        var mayGrow = command.Kind switch
        {
            CommandKind.Put or CommandKind.PutIfAbsent or CommandKind.CompareAndSwap or CommandKind.LearnKeys => true,
            CommandKind.Increment => !Exists(command.Key),
            CommandKind.Transact => MayGrow(TransactionStep.ShareOf(in command) with { WriteIdentity = null }, coldCountersExist),
            CommandKind.Atomic => AtomicBatch.CommandsOf(in command).Exists(inner => MayGrow(in inner, coldCountersExist)),
            CommandKind.RedisBatch => BatchMayGrow(RedisBatch.Decode(in command)),
            _ => false,
        };
        return mayGrow && !_machine.TryRecall(in command, outlived: false, out _);

        bool BatchMayGrow(DecodedBatch batch) => batch.Commands.Any(one =>
            Growth.IsPossible(one.Command, one.Arguments, key => Exists(RedisDatabase.KeyOf(batch.Head.Prefix, key))));

        bool Exists(ReadOnlyMemory<byte> key) =>
            _machine.Store.Fetch(key.Span) ? _machine.Store.TryGet(key.Span, out _) : coldCountersExist;
    }
}
