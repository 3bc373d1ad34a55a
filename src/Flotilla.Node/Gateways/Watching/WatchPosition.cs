using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>How far a reader has come in the events of one shard.</summary>
/// <param name="Shard">The shard's number.</param>
/// <param name="Route">The shard. It may be null if the position is <see cref="EventPosition.Over"/>.</param>
/// <param name="At">The position after the last event that the reader has passed.</param>
internal readonly record struct ShardPosition(ShardId Shard, ShardRoute? Route, EventPosition At)
{
    /// <summary>The Raft group in whose log the position lies. Two groups can get the same shard number.</summary>
    public GroupId Group => Route?.Group ?? default;

    /// <summary>The shard is retired, and the reader has passed all its events.</summary>
    public bool IsOver => At == EventPosition.Over;

    /// <summary>A position in a shard that is not over.</summary>
    public static ShardPosition In(ShardRoute route, EventPosition at) => new(route.Shard, route, at);

    /// <summary>The position after all events of a retired shard.</summary>
    public static ShardPosition Over(ShardId shard) => new(shard, null, EventPosition.Over);

    /// <summary>Whether a reader here has passed all events before another position in the same shard.</summary>
    public bool HasReached(in ShardPosition other) => IsOver || other.At == EventPosition.Zero || (Group == other.Group && At >= other.At);
}

/// <summary>
/// How far a reader has come in the events of all shards. A reader is at the beginning of each shard that is not listed, because that shard
/// was created later. Clients get the position as a cursor. Immutable.
/// </summary>
internal sealed class WatchPosition : WatchMark
{
    private readonly ulong _clusterId;
    private readonly ShardPosition[] _shards;

    /// <summary>Creates a position in a cluster.</summary>
    /// <param name="clusterId">The cluster's ID.</param>
    /// <param name="shards">At most one position for each shard, in any order. The position takes over the array.</param>
    public WatchPosition(ulong clusterId, ShardPosition[] shards)
    {
        _clusterId = clusterId;
        _shards = shards;
        _shards.AsSpan().Sort(static (a, b) => a.Shard.CompareTo(b.Shard));
    }

    /// <summary>The positions in the order of their shards.</summary>
    public IReadOnlyList<ShardPosition> Shards => _shards;

    /// <summary>The position as a text for clients.</summary>
    public string Cursor => field ??= Encode();

    /// <summary>Whether the position lists a shard.</summary>
    public bool Has(ShardId shard) => IndexOf(shard) >= 0;

    /// <summary>Whether the shard is retired, and a reader here has passed all its events.</summary>
    public bool IsOver(ShardId shard) => Of(shard).IsOver;

    /// <summary>Whether a reader here has passed all events before a position in one shard.</summary>
    public bool HasReached(in ShardPosition other) => Of(other.Shard).HasReached(in other);

    /// <summary>Whether a reader here has passed all events before another position.</summary>
    public bool HasReached(WatchPosition other) => Array.TrueForAll(other._shards, shard => HasReached(in shard));

    /// <summary>This position, but with another place in one shard.</summary>
    public WatchPosition With(in ShardPosition changed)
    {
        var index = IndexOf(changed.Shard);
        if (index < 0)
        {
            return new WatchPosition(_clusterId, [.. _shards, changed]);
        }

        ShardPosition[] shards = [.. _shards];
        shards[index] = changed;
        return new WatchPosition(_clusterId, shards);
    }

    /// <summary>This position without one shard.</summary>
    public WatchPosition Without(ShardId shard) =>
        new(_clusterId, Array.FindAll(_shards, position => position.Shard != shard));

    /// <summary>The position of a reader that has passed the events before this position, and also those before another one.</summary>
    public WatchPosition Union(WatchPosition other)
    {
        var union = this;
        foreach (var shard in other._shards)
        {
            if (!HasReached(in shard))
            {
                union = union.With(in shard);
            }
        }

        return union;
    }

    /// <summary>The position in one shard.</summary>
    public ShardPosition Of(ShardId shard) =>
        IndexOf(shard) is >= 0 and var index ? _shards[index] : new ShardPosition(shard, null, EventPosition.Zero);

    private int IndexOf(ShardId shard) => _shards.AsSpan().BinarySearch(new ByShard(shard));

    private string Encode()
    {
        var positions = Array.ConvertAll(_shards, static position => (position.Shard, position.At));
        var groups = WatchCursor.GroupsOf(positions, shard => Of(shard).Group);
        return WatchCursor.Encode(_clusterId, positions, groups);
    }

    private readonly struct ByShard(ShardId shard) : IComparable<ShardPosition>
    {
        public int CompareTo(ShardPosition other) => shard.CompareTo(other.Shard);
    }
}
