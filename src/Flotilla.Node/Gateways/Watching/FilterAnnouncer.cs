using Flotilla.Raft;
using Flotilla.Shards.State.Watching;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Tells the nodes whose events this process reads which keys and prefixes its watches want, so that they can rescue those values
/// (<see cref="RescuedValues"/>). Each request for events carries the filters that its node has not been told yet. Thread-safe.
/// </summary>
/// <remarks>
/// This is soft state: all filters are announced again every <see cref="RepeatMs"/>, and a node forgets those that are not repeated. So a
/// closed watch, a lost request and a restarted node need no message of their own.
/// </remarks>
internal sealed class FilterAnnouncer
{
    private const int RepeatMs = 2000;

    private readonly Lock _gate = new();
    private readonly Dictionary<ulong, int> _watchCountByHash = [];
    private readonly List<ulong> _round = []; // The filters at the start of this round, followed by those added since.
    private readonly Dictionary<NodeId, int> _announcedCountByNode = [];
    private long _nextRoundAtMs;

    /// <summary>Announces the filter of a watch until <see cref="Remove"/>, unless the watch can do without values.</summary>
    public void Add(EventFilter filter)
    {
        if (!filter.NeedsAllValues)
        {
            return;
        }

        var hash = FilterHashes.Of(filter);
        lock (_gate)
        {
            if (_watchCountByHash.TryAdd(hash, 0))
            {
                _round.Add(hash);
            }

            _watchCountByHash[hash]++;
        }
    }

    /// <summary>Undoes one call of <see cref="Add"/>.</summary>
    public void Remove(EventFilter filter)
    {
        if (!filter.NeedsAllValues)
        {
            return;
        }

        var hash = FilterHashes.Of(filter);
        lock (_gate)
        {
            if (--_watchCountByHash[hash] == 0)
            {
                _watchCountByHash.Remove(hash);
            }

            StartRoundIfDue(); // Limits the list even while no node can be asked.
        }
    }

    /// <summary>The hashes for the next request to a node.</summary>
    public ulong[] TakeNewsFor(NodeId node)
    {
        lock (_gate)
        {
            StartRoundIfDue();
            var announced = _announcedCountByNode.GetValueOrDefault(node);
            _announcedCountByNode[node] = _round.Count;
            return announced == _round.Count ? [] : [.. _round[announced..]];
        }
    }

    private void StartRoundIfDue()
    {
        var nowMs = Machine.Current.NowMs;
        if (nowMs >= _nextRoundAtMs)
        {
            _nextRoundAtMs = nowMs + RepeatMs;
            _announcedCountByNode.Clear();
            _round.Clear();
            _round.AddRange(_watchCountByHash.Keys);
        }
    }
}
