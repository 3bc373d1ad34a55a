using Flotilla.Raft;
using Flotilla.Scripts;
using Flotilla.Shards.Admission.Quotas;
using Flotilla.Shards.Admission.Scripting;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Epochs;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Admission;

/// <summary>
/// <para>Decides which writes a shard refuses for lack of capacity. For a low disk the node calls <see cref="MayGrow(in Command)"/> before
/// it hands a write to the replica (<c>LoopRequests.cs</c>). For memory the <see cref="WritePath"/> checks just before it
/// proposes.</para>
/// <para>Memory (docs/operate/plan.md) can be filled by the writes of the leaderless modes quorum and async, or by records before an
/// upgrade is finished. All voters hold the same data, so the shard refuses to grow as soon as one voter is full.</para>
/// <list type="number">
/// <item>Only the replica that decides on a write refuses it: the leader before it proposes, or the coordinator before it stores. Every
/// replica takes what is in the log or comes from a coordinator, whatever its memory. So replicas never differ in what they apply.</item>
/// <item>Only commands that may add records are refused. Deletes, increments of existing counters, renewals of leases,
/// <see cref="RecordMoves"/>, expiry, elections, membership changes and snapshots continue. So a full cluster can be emptied.</item>
/// <item>Retries are accepted, because their clients must learn the outcome. There are only as many as writes were
/// in flight when the memory filled up. But clients may call any write a retry. So while a voter is far above its
/// budget, retries wait too, and their outcome stays unknown unless it is stored.</item>
/// <item>Slot moves bring records. No move to this shard begins while a voter is full. A running move waits or is cancelled,
/// unless its slots are frozen: then only little is left to copy.</item>
/// <item>Async replicas that were partitioned may each be within their budget, and together exceed it. So until memory is free again, a
/// replica far above its budget gets no more values from the others, and the leader merges its epoch only on request.</item>
/// </list>
/// </summary>
public sealed class CapacityRules : ReplicaPart
{
    private const int LongestLeaseBytes = 1024;

    private readonly RegisterHost _registers;
    private readonly RecordMoves _moves;

    internal CapacityRules(ReplicaContext context, RegisterHost registers)
        : base(context)
    {
        _registers = registers;
        _moves = new RecordMoves(context);
        Quotas = new QuotaRules(context);
    }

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

    /// <summary>The other voters whose disks are down to their reserve, if the remaining voters are no majority; otherwise empty.</summary>
    public IReadOnlyList<NodeId> LowMajority
    {
        get
        {
            if (Memory.LowOnDisk.Count == 0)
            {
                return [];
            }

            var lowVoters = VotersAmong(Memory.LowOnDisk).Where(voter => voter != Context.Self).ToList();
            var leavesNoMajority = 2 * lowVoters.Count >= Raft.Configuration.Voters.Count;
            return leavesNoMajority ? lowVoters : [];
        }
    }

    /// <summary>Whether the other voters whose disks are not known to be low are a majority.</summary>
    public bool HasSpaceElsewhere =>
        2 * Raft.Configuration.Voters.Count(voter => voter != Context.Self && !Memory.LowOnDisk.Contains(voter))
            > Raft.Configuration.Voters.Count;

    /// <summary>The result of a write to full disks. Waiting may help if there are caches, which shrink to make space.</summary>
    public CommandResult FullDiskResult =>
        CommandResult.Of(new Reason.NoSpaceHere(NeedsSpace: !Quotas.Table.All.Any(static quota => quota.Evicts)));

    /// <summary>Tells how much free space each quota has.</summary>
    internal QuotaRules Quotas { get; }

    /// <summary>All voters have memory and disk for the records that a move would bring.</summary>
    internal bool HasSpaceForMoves => !VotersAmong(Memory.Full).Any() && !VotersAmong(Memory.LowOnDisk).Any();

    /// <summary>Whether a write may need more space for records. A counter that is not in memory counts as new.</summary>
    public bool MayGrow(in Command command) => MayGrow(in command, assumesExistence: false);

    /// <summary>Whether a write may need more space even if its counters exist on disk. Also starts to load those counters.</summary>
    public bool MayGrowWhateverIsOnDisk(in Command command) => MayGrow(in command, assumesExistence: true);

    /// <summary>The shortage of space that scripts must respect; null if there is enough space for all scripts.</summary>
    internal IShortage? ShortageForScripts()
    {
        var refusal = DiskRefusal is null ? RefusalBy(Memory.Full) : FullDiskResult;
        var isSevere = IsDiskVeryLow || VotersAmong(Memory.Overfull).Any();
        return refusal is null ? QuotaShortage.Of(Quotas) : new CapacityShortage(refusal.Value, isSevere);
    }

    /// <summary>An Overloaded result that names the voters whose memory is full; null if the command may be executed.</summary>
    internal CommandResult? RefusalForMemory(in Command command)
    {
        if (Memory.Full.Count == 0 || !MayGrow(in command))
        {
            return null;
        }

        // A retry is refused only while a voter is far above its budget (rule 3).
        var isRetry = command.WriteIdentity is WriteIdentity.InSession { IsRetry: true }
            or WriteIdentity.ByKey { IsRetry: true }
            or WriteIdentity.SameWrite;
        return RefusalBy(isRetry ? Memory.Overfull : Memory.Full);
    }

    private CommandResult? RefusalBy(IReadOnlyList<NodeId> fullNodes)
    {
        var full = string.Join(" and ", VotersAmong(fullNodes));
        return full.Length == 0 ? null : CommandResult.Of(new Reason.FullMemory(full));
    }

    // A write that may add records counts as growing, unless it renews a lease, only moves records, or is a retry whose result is stored.
    // With `assumesExistence`, a record that is not in memory is assumed to exist on disk, so that the write needs no new space.
    private bool MayGrow(in Command command, bool assumesExistence)
    {
        // The node calls this before the command is validated. The replica refuses a malformed command later.
        if (!ParsedCommand.TryParse(in command, out var parsed) || !parsed.MayGrow(Exists))
        {
            return false;
        }

        if (RenewsLease(in command, assumesExistence) || IsMove(parsed.Atomic))
        {
            return false;
        }

        var hasStoredResult = Machine.TryRecall(in command, out _);
        return !hasStoredResult;

        bool IsMove(List<Command>? batch) => _moves.AwaitsRecords(batch) ? assumesExistence : _moves.IsMove(batch, static _ => true);

        bool Exists(ReadOnlyMemory<byte> key) =>
            Machine.Store.Fetch(key.Span) ? Machine.Store.TryGet(key.Span, out _) : assumesExistence;
    }

    // The .NET locks renew a lease by a compare-and-swap with the same short value, and a time to live.
    private bool RenewsLease(in Command command, bool assumesExistence)
    {
        if (command is not { Kind: CommandKind.CompareAndSwap, TtlMs: > 0, Value.Length: <= LongestLeaseBytes })
        {
            return false;
        }

        return Machine.Store.Fetch(command.Key.Span)
            ? Machine.Store.TryGet(command.Key.Span, out var lease) && command.Value.Length <= lease.Value.Length
            : assumesExistence;
    }

    private IEnumerable<NodeId> VotersAmong(IReadOnlyList<NodeId> nodes) => nodes.Count == 0 ? [] : nodes.Where(IsVoter);

    private bool IsVoter(NodeId node) =>
        Raft.Configuration.IsVoter(node) || (Machine.Epochs.State.IsRunning && _registers.Voters.Contains(node));
}
