using Flotilla.Raft;
using Flotilla.Shards.Admission.Quotas;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>
/// Keeps the caches of a shard below their limits. A <em>cache</em> is a key prefix whose quota evicts records when it is full. This class
/// runs at the leader, and only chooses the records to evict (the <em>victims</em>) and proposes them in a log entry. <c>Eviction</c>
/// checks them again when that entry is applied. An instance lasts for one term, quota table and set of slots.
/// <para>A <em>marker</em> is a record by which an output cache finds a cached web page (<see cref="CacheMarks"/>). It is evicted only
/// after that page.</para>
/// </summary>
internal sealed class Evictor(ReplicaContext context, WritePath path, QuotaRules rules, RecentReads reads) : ReplicaPart(context)
{
    /// <summary>Eviction starts above this percentage of the limit, and stops at <c>EndPercent</c>. Writers wait at the limit.</summary>
    private const int BeginPercent = 90;
    private const int EndPercent = 88;

    private const int MaxVictims = 1024;
    private const int MaxKeyBytes = 256 << 10;

    /// <summary>How many groups of keys a cache examines in one call of <see cref="Drive"/>, so that other work is not delayed.</summary>
    private const int PicksPerFlush = 4;

    /// <summary>
    /// Eviction pauses after this many walks through a cache without a victim: all its records are locked, frozen or markers.
    /// </summary>
    private const int RoundsUntilPause = 3;
    private const double PauseMs = 100;

    /// <summary>After this many consecutive pauses of eviction, a full cache refuses writes.</summary>
    private const int PausesUntilRefusals = 10;

    private readonly Dictionary<int, Cache> _caches = [];
    private readonly List<Victim> _chosen = [];
    private List<Victim> _proposed = [];
    private LogIndex _proposedAt;
    private int _firstQuota; // The cache that is asked first.

    /// <summary>When <see cref="Drive"/> has work, if nothing is applied or fetched before.</summary>
    public Instant NextDeadline { get; private set; } = Instant.Never;

    /// <summary>Chooses victims, and proposes them if the last ones are applied. True if it has proposed an entry.</summary>
    public bool Drive(ClockReading clock)
    {
        NextDeadline = Instant.Never;
        if (_proposedAt <= LastApplied)
        {
            _proposed.ForEach(SubtractFromChosenBytes);
            _proposed.Clear();
        }

        var count = rules.Table.All.Count;
        for (var i = 0; i < count; i++)
        {
            if (rules.Table.All[(_firstQuota + i) % count].Evicts)
            {
                Choose((_firstQuota + i) % count);
            }
        }

        CheckWebPagesOfMarkers();
        return _chosen.Count > 0 && _proposed.Count == 0 && Propose(clock);
    }

    private void Choose(int quota)
    {
        var limit = rules.LimitOf(quota);
        if (rules.Counts.UseOf(quota) is not { Bytes: var use } || use * 100 <= limit * EndPercent)
        {
            _caches.GetValueOrDefault(quota)?.Evicts = false;
            SetIdlePauses(quota, 0);
            return;
        }

        var cache = _caches.GetValueOrDefault(quota) ?? (_caches[quota] = new Cache(new VictimWalk(Machine, reads, quota)));
        cache.Evicts |= use * 100 > limit * BeginPercent;
        for (var picks = 0; cache.Evicts && _chosen.Count < MaxVictims && Excess() > 0; picks++)
        {
            if (Now < cache.PausedUntil || picks == PicksPerFlush)
            {
                NextDeadline = Instant.Min(NextDeadline, picks == PicksPerFlush ? Now : cache.PausedUntil);
                return;
            }

            foreach (var record in cache.Walk.Pick(Excess(), isUrgent: path.Quotas.HasWaiting || use >= limit))
            {
                var victim = new Victim(cache, record) { UncheckedWebPage = CacheMarks.PageOf(record.Key) };
                _chosen.Add(victim);
                if (victim.IsReady)
                {
                    cache.ChosenBytes += record.Bytes;
                    SetIdlePauses(quota, 0);
                }
            }

            if (cache.Walk.IdleRounds >= RoundsUntilPause)
            {
                cache.Walk.IdleRounds = 0;
                cache.PausedUntil = Now.PlusMs(PauseMs);
                SetIdlePauses(quota, cache.IdlePauses + 1);
            }
            else if (cache.Walk.WaitsForDisk)
            {
                return;
            }
        }

        // The bytes for which victims must still be chosen.
        long Excess() => use - cache.ChosenBytes - (limit * EndPercent / 100);
    }

    private void SetIdlePauses(int quota, int pauses)
    {
        if (!_caches.TryGetValue(quota, out var cache) || cache.IdlePauses == pauses)
        {
            return;
        }

        cache.IdlePauses = pauses;
        rules.WithoutVictims.Remove(rules.Table.All[quota]);
        if (pauses >= PausesUntilRefusals)
        {
            rules.WithoutVictims.Add(rules.Table.All[quota]);
        }

        path.Quotas.Wake();
    }

    // Drops the chosen markers whose page still exists, and confirms those whose page is gone. If a page is written again before the
    // eviction is applied, its marker gets a new version too, and is then not evicted.
    private void CheckWebPagesOfMarkers() => _chosen.RemoveAll(victim =>
    {
        if (victim.UncheckedWebPage is not { } webPageKey || !Machine.Store.Fetch(webPageKey))
        {
            return false;
        }

        if (Machine.Store.TryGet(webPageKey, out _))
        {
            return true;
        }

        victim.UncheckedWebPage = null;
        victim.Cache.ChosenBytes += victim.Record.Bytes;
        victim.Cache.Walk.IdleRounds = 0;
        return false;
    });

    private bool Propose(ClockReading clock)
    {
        // An eviction is a write, so it would invalidate a Lua script that is running in the victim's slot. Demand returns whether the slot
        // is free, and otherwise holds back its next scripts. AwaitAgain then makes them wait for this entry.
        var keyBytes = 0;
        var ready = _chosen.Where(victim => victim.IsReady && path.Scripts.Demand(victim.Slot))
            .TakeWhile(victim => (keyBytes += victim.Record.Key.Length) <= MaxKeyBytes).ToList();
        var step = new ShardLogEntry.Evict(ready.ConvertAll(static one => ((ReadOnlyMemory<byte>)one.Record.Key, one.Record.Version)));
        var stampMs = Context.LogClock.Stamp(clock);
        if (ready.Count == 0 || Context.Propose(ShardLogCodec.Encode(stampMs, step), stampMs, Now) is not { } index)
        {
            return false;
        }

        ready.ForEach(victim => path.Scripts.AwaitAgain(victim.Slot));
        _chosen.RemoveAll(ready.ToHashSet().Contains);
        _proposed = ready;
        _proposedAt = index;
        _firstQuota = (_firstQuota + 1) % rules.Table.All.Count;
        return true;
    }

    private static void SubtractFromChosenBytes(Victim victim) => victim.Cache.ChosenBytes -= victim.Record.Bytes;

    private sealed class Cache(VictimWalk walk)
    {
        public VictimWalk Walk => walk;

        /// <summary>Whether the cache has exceeded the high watermark, and is not down to the low watermark yet.</summary>
        public bool Evicts { get; set; }

        /// <summary>The bytes of its victims that are not applied yet.</summary>
        public long ChosenBytes { get; set; }

        public Instant PausedUntil { get; set; }

        /// <summary>How often eviction from this cache has paused since its last victim.</summary>
        public int IdlePauses { get; set; }
    }

    private sealed class Victim(Cache cache, SizedRecord record)
    {
        public Cache Cache => cache;

        public SizedRecord Record => record;

        public Slot Slot { get; } = Slot.Of(record.Key);

        /// <summary>For a marker: the key of the cached page that must be gone first, until that is confirmed. Otherwise null.</summary>
        public byte[]? UncheckedWebPage { get; set; }

        /// <summary>Whether the record can be evicted: it is no marker, or its web page is known to be gone.</summary>
        public bool IsReady => UncheckedWebPage is null;
    }
}
