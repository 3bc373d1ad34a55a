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

    private readonly Dictionary<int, Cache> _caches = []; // By the index of the quota in the table.
    private readonly List<Victim> _chosen = []; // The victims that are not proposed yet.
    private List<Victim> _proposed = []; // The victims of the entry at _proposedAt, until it is applied.
    private LogIndex _proposedAt;
    private int _firstQuota; // The quota whose victims are chosen first. It rotates, so that no cache is starved.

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
            var quota = (_firstQuota + i) % count;
            if (rules.Table.All[quota].Evicts)
            {
                ChooseVictims(quota);
            }
        }

        CheckWebPagesOfMarkers();
        return _chosen.Count > 0 && _proposed.Count == 0 && Propose(clock);
    }

    private void ChooseVictims(int quota)
    {
        var limitBytes = rules.LimitOf(quota);
        if (rules.Counts.UseOf(quota) is not { Bytes: var usedBytes } || usedBytes * 100 <= limitBytes * EndPercent)
        {
            _caches.GetValueOrDefault(quota)?.IsEvicting = false;
            SetIdlePauses(quota, 0);
            return;
        }

        if (!_caches.TryGetValue(quota, out var cache))
        {
            cache = new Cache(new VictimWalk(Machine, reads, quota));
            _caches[quota] = cache;
        }

        cache.IsEvicting |= usedBytes * 100 > limitBytes * BeginPercent;
        for (var picks = 0; cache.IsEvicting && _chosen.Count < MaxVictims && ExcessBytes() > 0; picks++)
        {
            if (picks == PicksPerFlush)
            {
                NextDeadline = Instant.Min(NextDeadline, Now); // Other work gets a turn, and then this continues at once.
                return;
            }

            if (Now < cache.PausedUntil)
            {
                NextDeadline = Instant.Min(NextDeadline, cache.PausedUntil);
                return;
            }

            foreach (var record in cache.Walk.Pick(ExcessBytes(), isUrgent: path.Quotas.HasWaiting || usedBytes >= limitBytes))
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
        long ExcessBytes() => usedBytes - cache.ChosenBytes - (limitBytes * EndPercent / 100);
    }

    // Records how often eviction has paused without finding a victim, and from that whether the full cache refuses writes.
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
        if (victim.UncheckedWebPage is not { } webPageKey)
        {
            return false;
        }

        var isInMemory = Machine.Store.Fetch(webPageKey);
        if (!isInMemory)
        {
            return false; // Fetch has requested the page from the disk, and a later call checks it.
        }

        var pageExists = Machine.Store.TryGet(webPageKey, out _);
        if (!pageExists)
        {
            victim.UncheckedWebPage = null;
            victim.Cache.ChosenBytes += victim.Record.Bytes;
            victim.Cache.Walk.IdleRounds = 0;
        }

        return pageExists;
    });

    // The chosen victims that can go into the next entry.
    private List<Victim> VictimsToPropose()
    {
        var victims = new List<Victim>();
        var keyBytes = 0;
        foreach (var victim in _chosen)
        {
            // An eviction is a write, so it would invalidate a Lua script that is running in the victim's slot. Demand returns whether the
            // slot is free, and otherwise holds back the slot's next scripts.
            if (!victim.IsReady || !path.Scripts.Demand(victim.Slot))
            {
                continue;
            }

            keyBytes += victim.Record.Key.Length;
            if (keyBytes > MaxKeyBytes)
            {
                break;
            }

            victims.Add(victim);
        }

        return victims;
    }

    private bool Propose(ClockReading clock)
    {
        var ready = VictimsToPropose();
        var step = new ShardLogEntry.Evict(ready.ConvertAll(static one => ((ReadOnlyMemory<byte>)one.Record.Key, one.Record.Version)));
        var stampMs = Context.LogClock.Stamp(clock);
        if (ready.Count == 0 || Context.Propose(ShardLogCodec.Encode(stampMs, step), stampMs, Now) is not { } index)
        {
            return false;
        }

        ready.ForEach(victim => path.Scripts.AwaitAgain(victim.Slot)); // The scripts of these slots now wait for this entry.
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

        /// <summary>Whether the cache has exceeded <c>BeginPercent</c> of its limit, and is not down to <c>EndPercent</c> yet.</summary>
        public bool IsEvicting { get; set; }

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
