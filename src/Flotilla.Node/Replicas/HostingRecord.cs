using Flotilla.Raft;
using Flotilla.Storage.Identity;
using Flotilla.Topology;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas;

/// <summary>
/// The durable record in the data directory of which shards this node hosts, has hosted and has deleted. It also has the highest format
/// level (version of the log format) that a replica has reached. Each method that stores something returns false if the disk has failed,
/// and the caller tries again. Thread-safe.
/// </summary>
internal sealed class HostingRecord(NodeState state, ILogger log)
{
    private const int PauseAfterFailureMs = 1000;

    /// <summary>A failed write that is not retried within this time is no longer needed: the shard has found another node.</summary>
    private const int AbandonedAfterMs = 5000;

    private const string Storing = "storing which shards this node hosts";

    private readonly Lock _gate = new();
    private readonly HashSet<GroupId> _retired = [.. state.Retired.Select(static shard => shard.Group)];
    private readonly Dictionary<GroupId, DeletedReplica> _deleted = state.Deleted.ToDictionary(static replica => replica.Group);
    private int _level = state.Level;
    private Instant _nextWriteAt;

    /// <summary>Whether the disk may have a replica of a group: not if the shard is retired, or while an old replica is erased.</summary>
    public bool MayHost(GroupId group)
    {
        lock (_gate)
        {
            var isBeingErased = _deleted.GetValueOrDefault(group) is { IsErased: false };
            return !_retired.Contains(group) && !isBeingErased;
        }
    }

    /// <summary>The last replica of a group that was deleted here; null if there was none.</summary>
    public DeletedReplica? DeletedOf(GroupId group)
    {
        lock (_gate)
        {
            return _deleted.GetValueOrDefault(group);
        }
    }

    /// <summary>Stores that this node hosts a shard which is not in the cluster's initial layout (genesis).</summary>
    public bool TryAdd(LateShard shard) => TryStore(() => state.KeepShard(shard));

    /// <summary>Stores that this node never hosts a shard again.</summary>
    public bool TryRetire(ShardId shard, GroupId group) => TryStore(() =>
    {
        state.KeepRetired(new RetiredShard(shard, group));
        _retired.Add(group);
    });

    /// <summary>Stores that a removed replica is being deleted, or has been.</summary>
    public bool TryDelete(DeletedReplica replica) => TryStore(() =>
    {
        state.KeepDeleted(replica);
        _deleted[replica.Group] = replica;
    });

    /// <summary>Stores the bootstrap id of an upgraded cluster.</summary>
    public bool TryKeepBootstrapId(ulong id) => TryStore(() => state.KeepBootstrapId(id));

    /// <summary>Stores that a replica has reached a format level. Returns whether this level or a higher one is now stored.</summary>
    public bool TryKeepLevel(int level)
    {
        lock (_gate)
        {
            if (level > _level && TryStore(() => state.KeepLevel(level)))
            {
                _level = level;
                log.LevelIsReached(level);
            }

            return level <= _level;
        }
    }

    /// <summary>Ends the warning about a failed write that is not needed any more.</summary>
    public void ForgetAbandonedWrite()
    {
        lock (_gate)
        {
            if (NodeClock.Now.MsSince(_nextWriteAt) >= AbandonedAfterMs)
            {
                state.Obstacles.Forget(Storing);
            }
        }
    }

    /// <summary>Runs a write to the data directory. Returns false if it fails, or if the pause after a failure is not over yet.</summary>
    private bool TryStore(Action write)
    {
        lock (_gate)
        {
            if (NodeClock.Now < _nextWriteAt)
            {
                return false;
            }

            if (state.Obstacles.Try(Storing, write))
            {
                return true;
            }

            // The old file is intact, because the new one is written beside it.
            _nextWriteAt = NodeClock.Now.PlusMs(PauseAfterFailureMs);
            return false;
        }
    }
}
