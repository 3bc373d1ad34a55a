using Flotilla.Shards.State.Watching;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>
/// Decides which watched keys and prefixes this process announces to the nodes whose events it reads, so that they can rescue those values
/// (<see cref="RescuedValues"/>). Before each request for events, a node gets the filters that it has not been told yet. Thread-safe.
/// </summary>
/// <remarks>
/// This is soft state: all filters are announced again every <see cref="RepeatMs"/>, and a node forgets those that are not repeated. So a
/// closed watch and a dead process need no message of their own.
/// </remarks>
internal sealed class FilterAnnouncer
{
    private const int RepeatMs = 2000;

    private readonly Lock _gate = new();
    private readonly Dictionary<ulong, int> _watchCountByHash = [];
    private readonly List<ulong> _round = []; // The filters at the start of this round, followed by those added since.
    private readonly Dictionary<object, int> _announcedCountByReceiver = [];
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

    /// <summary>The hashes that a receiver has not been told yet.</summary>
    /// <param name="receiver">The local server, or the stream to a node. A new stream gets all hashes, since some may be lost.</param>
    public ulong[] TakeNewsFor(object receiver)
    {
        lock (_gate)
        {
            StartRoundIfDue();
            var announced = _announcedCountByReceiver.GetValueOrDefault(receiver);
            _announcedCountByReceiver[receiver] = _round.Count;
            return announced == _round.Count ? [] : [.. _round[announced..]];
        }
    }

    private void StartRoundIfDue()
    {
        var nowMs = Machine.Current.NowMs;
        if (nowMs >= _nextRoundAtMs)
        {
            _nextRoundAtMs = nowMs + RepeatMs;
            _announcedCountByReceiver.Clear();
            _round.Clear();
            _round.AddRange(_watchCountByHash.Keys);
        }
    }
}
