using Flotilla.Primitives;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State;

/// <summary>
/// Starts a new range of record versions and watch cursors for a shard that has lost data, so that it never issues a version or cursor that
/// a client may still hold from the lost data. <c>flotilla restore</c> requests a renewal for each shard. A <em>recovery</em>, which forces
/// a shard that has lost its quorum to continue from a surviving replica, includes one.
/// <para>A renewal raises the <em>slot epoch</em> and the <em>mode epoch</em>, the first two numbers of each version, and embeds a
/// <see cref="Mark"/> in the last number.</para>
/// </summary>
/// <remarks>
/// <para>A version is <c>slotEpoch.modeEpoch.counter.sub</c>. In one history the log never gives a version of a key twice: each slot
/// epoch has one owner, mode epochs only rise, and a log index is used once. A restore or a recovery begins a second history, whose log
/// indexes repeat those of the first. So:</para>
/// <list type="number">
/// <item><b>Versions rise.</b> The new mode epoch is above the shard's present one and, unless clocks are wrong, above all of the lost
/// history: it is the Unix time in seconds, whereas a mode switch raises the mode epoch only by one. Choosing it needs neither the lost
/// data nor the flags of the first start. The later of the log time and the leader's clock counts, so a slow clock alone does no harm. If
/// an earlier renewal used a fast clock, a restore still gets above all versions in its backup. From
/// <see cref="FormatLevel.RenewedSlots"/> on, the same holds for the <see cref="SlotEpoch"/>, which a move raises by one: it counts seconds
/// too, and no slot moves once a second for long. All this assumes that a lost cluster is not replaced within the second of its own
/// last renewal.</item>
/// <item><b>Versions differ, whatever the clocks say.</b> From then on, the last part of each version contains the renewal's
/// <see cref="Mark"/>. Clusters that are restored within the same second have different marks, except one pair in 65,535.</item>
/// <item><b>No write comes in between.</b> A recovery's renewal is the effect of the entry with which the recovery begins. So the
/// survivor can't serve without it, even if it crashes at once. In a leaderless mode (a <em>register epoch</em>), the mode epoch
/// rises only when that period ends. That is safe, because its versions contain the process that issued them, and lost processes issue no
/// more.</item>
/// <item><b>Moves keep rules 1 and 2.</b> A shard hands over its renewal with its slots (<see cref="ShardLogEntry.Accept"/>).
/// A target shard with an older renewal adopts it. Otherwise a new shard would begin with mode epoch 0, and repeat versions that a lost
/// shard gave for the same slot epoch. The target also raises the arriving slots to its renewal's slot epoch, because their source may not
/// be renewed yet.</item>
/// <item><b>Watch positions rise too.</b> Events are counted from <see cref="EventsFrom"/>, which allows for more entries than any
/// log can have. So an old cursor is before the first event that is kept, however far either log has grown. The log of a target goes
/// on, so a move does not change its positions.</item>
/// <item><b>Stored records keep their versions.</b> They are the same records.</item>
/// <item><b>IDs from doubtful entries are given up.</b> The last entries of a recovery's survivor are <em>doubtful</em>: perhaps no
/// majority had them. They are applied anyway. But the lost nodes may have committed other entries at the same indexes. Versions, session
/// IDs and move IDs are made from indexes, so clients and other shards may know the same IDs with another meaning. So the recovery's entry
/// says up to which index the log was certain
/// (<see cref="Raft.Membership.Configuration.Confirmed"/>). Records that were written later get new versions (<see cref="Renamed"/>),
/// sessions that were opened later end, and moves that began later are forgotten. Until a replica has applied that entry, watches and
/// stale reads do not see the doubtful ones (<c>Replica.AwaitsRecovery</c>).</item>
/// </list>
/// <para>A shard that was never renewed has the mode epochs 0, 1, 2 … and no mark. Clients rely on that (<c>LogKeys</c>).</para>
/// </remarks>
/// <param name="ModeEpoch">The lowest mode epoch of later versions, except in the register epoch that runs.</param>
/// <param name="Id">Identifies the renewal; 0 for none.</param>
/// <param name="EventsFrom">The position of this log's entry 0 in watch cursors.</param>
public readonly record struct Renewal(uint ModeEpoch, ulong Id, ulong EventsFrom)
{
    /// <summary>
    /// The highest mode epoch taken from a clock. It leaves 268 million mode epochs for the time after the year 2097, and for clocks that
    /// wrongly show such a date.
    /// </summary>
    private const uint MaxModeEpochByClock = uint.MaxValue - (1 << 28);

    /// <summary>The highest mode epoch that a renewal can be asked to exceed.</summary>
    public const uint MaxAbove = MaxModeEpochByClock;

    /// <summary>
    /// The Unix time in seconds from which slot epochs count: the start of 2020. Released clients read slot epochs only up to
    /// <see cref="int.MaxValue"/>, which the Unix time itself exceeds in 2038.
    /// </summary>
    private const uint SlotEpochOrigin = 1_577_836_800;

    /// <summary>The highest slot epoch of a renewal, which the clock reaches in 2083. It leaves 134 million epochs for moves.</summary>
    private const uint MaxSlotEpoch = int.MaxValue - (1 << 27);

    /// <summary>
    /// A watch position is a time of <see cref="MsBits"/> bits, followed by this many bits for the log entries after that time.
    /// </summary>
    private const int EntriesPerMsBits = 20;
    private const int MsBits = 43;
    private const ulong LongestLog = 1UL << 40; // more entries than any log can have
    private const int MarkBits = 16;

    // The last number of a version (Sub) has three fields after a renewal. From the highest bits down:
    // 16 bits for the mark of the renewal that renamed the version (or 0), 32 for the command's offset in its entry, and 16 for the mark.
    private const int RenamedShift = 32 + MarkBits;

    /// <summary>The shard was never renewed.</summary>
    public bool IsNone => Id == 0;

    /// <summary>The lowest slot epoch of later versions, from <see cref="FormatLevel.RenewedSlots"/> on.</summary>
    public SlotEpoch SlotEpoch => new((uint)Math.Clamp((long)ModeEpoch - SlotEpochOrigin, 1, MaxSlotEpoch));

    /// <summary>The difference between two neighbouring results of <see cref="SubOf"/>.</summary>
    public ulong SubStep => SubOf(1) - SubOf(0);

    /// <summary>The number that is embedded in all versions after this renewal; 0 without a renewal.</summary>
    public ushort Mark => IsNone ? (ushort)0 : (ushort)(1 + (Id % ushort.MaxValue));

    /// <summary>The mode epoch that a renewal must exceed, so that all later versions are above this one.</summary>
    public static uint Above(Version version)
    {
        var bySlotEpoch = version.SlotEpoch > 1 ? Math.Min(version.SlotEpoch, MaxSlotEpoch) + SlotEpochOrigin : 0;
        return Math.Max(version.ModeEpoch, bySlotEpoch);
    }

    /// <summary>The next renewal.</summary>
    /// <param name="present">The present mode epoch.</param>
    /// <param name="above">Another mode epoch that it must exceed, from a backup; 0 for none.</param>
    /// <param name="id">Its id, never 0.</param>
    /// <param name="timeMs">The time, in milliseconds since the Unix epoch.</param>
    public Renewal Next(uint present, uint above, ulong id, long timeMs)
    {
        var modeEpochByClock = (uint)Math.Clamp(timeMs / 1000, 0, MaxModeEpochByClock);
        var highestUsed = Math.Max(present, ModeEpoch);
        var lowestAllowed = Math.Max(highestUsed, Math.Min(above, MaxAbove)) + 1;
        var firstEventPosition = (ulong)Math.Clamp(timeMs, 0, (1L << MsBits) - 1) << EntriesPerMsBits;
        var eventsFrom = Math.Max(firstEventPosition, EventsFrom + LongestLog);
        return new Renewal(Math.Max(lowestAllowed, modeEpochByClock), id, eventsFrom);
    }

    /// <summary>The last part of the version of the command at this offset in its entry.</summary>
    public ulong SubOf(uint offset) => IsNone ? offset : ((ulong)offset << MarkBits) | Mark;

    /// <summary>The new version of a record that a doubtful entry wrote. The order of versions is preserved.</summary>
    public Version Renamed(Version version) =>
        version with { Sub = SubBeforeRenaming(version) | ((ulong)Mark << RenamedShift) };

    /// <summary>Whether a record has this version instead of <paramref name="given"/> because its entry was doubtful.</summary>
    public static bool IsRenamed(Version version, Version given) =>
        version != given && version with { Sub = SubBeforeRenaming(version) } == given;

    private static ulong SubBeforeRenaming(Version version) => version.Sub & ((1UL << RenamedShift) - 1);
}
