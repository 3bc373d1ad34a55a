using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Node.Operations.Shards;

/// <summary>
/// Decides between two Raft groups that have the same shard number. That happens when two nodes create a shard at the same time, or when a
/// node executes a request to create one late. The group that loses is surplus, and retires. While both exist, no slots move to or from
/// either. If both own slots, both continue, and operators are warned. One thread at a time.
/// </summary>
/// <remarks>
/// 1. A group without slots is surplus if another one ranks higher: first by owning slots, then by having joined, then by a lower id.
/// 2. A retired group ranks above a joining one, and below all others. So a late request does not bring a removed shard back.
/// 3. A surplus group does not become active. It retires only after the other one has joined, or rule 2 would end that one too.
/// 4. The views of nodes may differ for a while. Then at worst both groups retire. No data is lost, because a shard retires only
///    through its own log, and only when it owns no slots.
/// </remarks>
internal sealed class SurplusShards
{
    /// <summary>The time for gossip to spread which group owns slots, in milliseconds.</summary>
    private const double TimeoutMs = 2000;

    private readonly Dictionary<ShardKey, Instant> _outrankedSince = [];

    /// <summary>The groups with the same number that make a group surplus.</summary>
    public static IEnumerable<ShardDescriptor> Above(ShardKey key, OwnershipView view) =>
        view.Find(key) is { Slots.Count: 0 } own
            ? view.Shards.Where(other => other.Shard == key.Shard && RankOf(other).CompareTo(RankOf(own)) > 0)
            : [];

    /// <summary>Whether a shard led here should retire in favour of another one with its number.</summary>
    public bool ShouldGo(ShardKey key, OwnershipView view, Instant now)
    {
        if (!Above(key, view).Any())
        {
            _outrankedSince.Remove(key);
            return false;
        }

        _outrankedSince.TryAdd(key, now);
        return now.MsSince(_outrankedSince[key]) >= TimeoutMs && Above(key, view).Any(static other => other.State != ShardState.Joining);
    }

    /// <summary>The next steps of the group that retires; none while it owns slots, or while a move is not settled.</summary>
    public static IReadOnlyList<ShardLogEntry> Steps(Ownership ownership) => ownership switch
    {
        { Slots.Count: > 0 } or { State: ShardState.Retired } => [],
        { State: ShardState.Active } => [new ShardLogEntry.SetState(ShardState.Leaving)],
        { IsSettled: true } => [new ShardLogEntry.SetState(ShardState.Retired)],
        _ => [],
    };

    /// <summary>Ranks compare field by field, and true is higher. The id is inverted, so that the lower id ranks higher.</summary>
    private static (bool Owns, bool HasJoined, bool Lives, ulong Id) RankOf(ShardDescriptor group) =>
        (group.Slots.Count > 0, group.State != ShardState.Joining, group.State != ShardState.Retired, ~group.Key.Group);
}
