using Flotilla.Raft;
using Flotilla.Shards.Admission.Quotas;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>A period in which one replica leads without interruption, and the slots of its shard do not change.</summary>
/// <param name="Term">The term.</param>
/// <param name="Slots">The slots with their epochs.</param>
public sealed record Tenure(Term Term, SlotEpochs Slots);

/// <summary>
/// A replica's interface for quotas, which limit the bytes under a key prefix (docs/internals/quotas.md). It copies the cluster's quota
/// table into the shard's log, counts the usage, and evicts records from <em>caches</em>: the quotas that make space by eviction instead of
/// refusing writes.
/// </summary>
/// <remarks>
/// The table in a shard's log may be outdated: a recovery can bring back an older one, and slots can come from a shard with a newer one.
/// An outdated table may treat keys as a cache although they must now be kept. So a leader evicts only after the node has confirmed the
/// cluster's newest table during the leader's <see cref="Tenure"/>, and once the log has that table.
/// </remarks>
public sealed class ReplicaQuotas : ReplicaPart
{
    /// <summary>How long writes to a full cache wait for the quota table to be confirmed.</summary>
    private const double StuckAfterMs = 2000;

    /// <summary>The record of recent reads may use at most 1/n of the replica's cache memory.</summary>
    private const int PartForReads = 16;

    private readonly WritePath _path;
    private readonly QuotaRules _rules;
    private readonly ReplicaMoves _moves;
    private readonly QuotaCounter _counter;
    private (Tenure Tenure, ulong Version)? _confirmed;
    private (QuotaTable Table, Evictor Evictor)? _evicting;
    private Instant _stuckAt = Instant.Never;

    internal ReplicaQuotas(ReplicaContext context, WritePath path, QuotaRules rules, ReplicaMoves moves)
        : base(context)
    {
        _path = path;
        _rules = rules;
        _moves = moves;
        _counter = new QuotaCounter(context);
    }

    /// <summary>The largest cache size, in bytes, that fits on the disks of all voters. The node sets this.</summary>
    public long DiskLimit
    {
        get => _rules.DiskLimit;
        set => _rules.DiskLimit = value;
    }

    /// <summary>The free space of this node's disk is close to its low limit, so writes to caches wait. The node sets this.</summary>
    public bool IsDiskShort
    {
        get => _rules.IsDiskShort;
        set => _rules.IsDiskShort = value;
    }

    /// <summary>This replica leads, and has waited long for a <see cref="Confirm"/>.</summary>
    public bool IsStuck => _rules.IsEvictionStuck;

    /// <summary>The present tenure, if it needs a <see cref="Confirm"/>; otherwise null.</summary>
    public Tenure? Unconfirmed => LeadsCaches && !IsConfirmed ? new Tenure(Raft.Term, Ownership.Slots) : null;

    /// <summary>The shard's mode bypasses the log, so it takes no quotas.</summary>
    public bool BypassesLog => StateMachine.KindOf(Ownership.Mode) is not null;

    internal Instant NextDeadline => _counter.HasMore
        ? Now
        : Instant.Min(_evicting?.Evictor.NextDeadline ?? Instant.Never, IsStuck ? Instant.Never : _stuckAt);

    private bool LeadsCaches => Leads && _rules.Counts.HasShareOfCache;

    private bool IsConfirmed =>
        _confirmed is { Tenure: var tenure } && tenure.Term == Raft.Term && ReferenceEquals(tenure.Slots, Ownership.Slots);

    /// <summary>Proposes the cluster's table if this replica leads, and its log has an older one. Repeat it until the log has it.</summary>
    public void Follow(QuotaTable table)
    {
        ArgumentNullException.ThrowIfNull(table);
        if (table.Version > Ownership.Quotas.Version && !BypassesLog)
        {
            _ = _moves.Propose(new ShardLogEntry.SetQuotas(table));
        }
    }

    /// <summary>Confirms that a table was the cluster's newest at some time after <see cref="Unconfirmed"/> returned this tenure.</summary>
    public void Confirm(Tenure tenure, QuotaTable table)
    {
        Follow(table);
        _confirmed = (tenure, table.Version);
        _evicting = null;
    }

    /// <summary>The reads of caches that this follower has served since the last call, for its leader's <see cref="NoteReads"/>.</summary>
    public byte[] TakeReads() => Machine.Store.Reads?.TakeGathered() ?? [];

    /// <summary>Records the reads that a follower has served, so that eviction treats these keys as recently used.</summary>
    public void NoteReads(ReadOnlySpan<byte> reads) => Machine.Store.Reads?.NoteGathered(reads);

    /// <summary>The quotas of which this shard has a share.</summary>
    public IReadOnlyList<QuotaUse> Report()
    {
        var counts = _rules.Counts;
        if (!counts.Any)
        {
            return [];
        }

        return [.. counts.Table.All.Select(UseOf).Where(static use => use.ShareBytes > 0)];

        QuotaUse UseOf(Quota quota, int index) => new(quota, counts.UseOf(index), counts.ShareOf(index), _rules.LimitOf(index))
        {
            IsCounting = IsCountingUnder(counts.All[index].Prefix),
            HasNoVictims = _rules.WithoutVictims.Contains(quota),
            Refused = counts.All[index].Refused,
            Evicted = counts.All[index].Evicted,
        };

        // A count is under way while it has a Hand, the key at which its scan continues. Quotas nested under the prefix count too.
        bool IsCountingUnder(byte[] prefix) => counts.All.Any(count => count.Hand is not null && count.Prefix.AsSpan().StartsWith(prefix));
    }

    /// <summary>Counts, and evicts. Runs after entries are applied. True if it has proposed an entry.</summary>
    internal bool Drive(ClockReading clock)
    {
        var store = Machine.Store;
        if (!store.Quotas.Any && store.Reads is null && !_counter.HasMore)
        {
            return false;
        }

        var hasFinishedCount = _counter.Drive();
        if (hasFinishedCount)
        {
            _path.Quotas.Wake();
        }

        _path.Scripts.EndDemands(); // Releases the scripts that eviction has held back. The evictor repeats its demands below.
        var table = Ownership.Quotas;
        if (table.HasCaches)
        {
            store.Reads ??= new RecentReads(store.Quotas);
        }
        else
        {
            store.Reads = null;
        }

        var leadsCaches = LeadsCaches;
        TrackReadTimes(leadsCaches);

        var mayEvict = leadsCaches && IsConfirmed && table.Version >= _confirmed!.Value.Version;

        // A leader that may not evict for too long counts as stuck, so that writes to full caches are refused instead of waiting.
        _stuckAt = leadsCaches && !mayEvict ? Instant.Min(_stuckAt, Now.PlusMs(StuckAfterMs)) : Instant.Never;
        _rules.IsEvictionStuck = Now >= _stuckAt;
        if (!mayEvict || !Raft.AcceptsProposals || Raft.ReplicasDiffer)
        {
            _evicting = null;
            _rules.WithoutVictims.Clear();
            return false;
        }

        if (_evicting?.Table != table)
        {
            _rules.WithoutVictims.Clear();
            _evicting = (table, new Evictor(Context, _path, _rules, store.Reads!));
        }

        return _evicting.Value.Evictor.Drive(clock);
    }

    // Only a leader that evicts needs to know when each record was last read. The memory for these times grows with the caches' records.
    private void TrackReadTimes(bool leadsCaches)
    {
        if (!leadsCaches)
        {
            Machine.Store.Reads?.ForgetTimes();
            return;
        }

        var records = _rules.Counts.All.Where((_, quota) => _rules.Table.All[quota].Evicts).Sum(static count => count.Total?.Keys ?? 0);
        var maxBytes = (Machine.Store.Cache?.MaxBytes ?? long.MaxValue) / PartForReads;
        Machine.Store.Reads!.Keep(LastApplied, records, maxBytes);
    }
}
