using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Node.Operations.Placement;

/// <summary>Measures for each shard how long a state has not changed. One thread at a time.</summary>
internal sealed class StallTimer<T>
    where T : struct
{
    private readonly Dictionary<ShardId, (T State, Instant Since)> _shards = [];

    /// <summary>Notes a shard's present state, and returns how long it has had it.</summary>
    public TimeSpan Of(ShardId shard, T state)
    {
        if (!_shards.TryGetValue(shard, out var known) || !known.State.Equals(state))
        {
            known = (state, NodeClock.Now);
            _shards[shard] = known;
        }

        return TimeSpan.FromMilliseconds(NodeClock.Now.MsSince(known.Since));
    }

    /// <summary>Forgets all other shards.</summary>
    public void KeepOnly(IEnumerable<ShardId> shards)
    {
        foreach (var shard in _shards.Keys.Except(shards).ToList())
        {
            _shards.Remove(shard);
        }
    }
}
