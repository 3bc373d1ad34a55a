using Flotilla.Raft;

namespace Flotilla.Shards.Drivers.Epochs;

/// <summary>
/// Detects voters that now run with another data directory than the shard's configuration names, for example after their disk was
/// replaced. Such a voter has lost its writes, so a leader that collects the writes of all voters need not wait for it.
/// </summary>
internal sealed class ReplacedDirectories
{
    private const double ConfirmAfterMs = 1000; // A voter must be heard with the other directory for so long.
    private const double ExpireAfterMs = 5000; // The observation expires if the voter is not heard for so long.

    private readonly Dictionary<NodeId, (Incarnation Directory, Instant FirstHeard, Instant LastHeard)> _suspects = [];

    /// <summary>Records the data directory with which a voter was heard.</summary>
    /// <param name="node">The voter.</param>
    /// <param name="heard">The directory that it runs with.</param>
    /// <param name="configured">The directory that the configuration names for it; none if that is not known.</param>
    /// <param name="now">The monotonic clock.</param>
    public void Observe(NodeId node, Incarnation heard, Incarnation configured, Instant now)
    {
        if (configured.IsNone || heard == configured)
        {
            if (_suspects.Count > 0)
            {
                _suspects.Remove(node);
            }

            return;
        }

        var continuesEarlier = _suspects.TryGetValue(node, out var earlier)
            && earlier.Directory == heard && now.MsSince(earlier.LastHeard) < ExpireAfterMs;
        _suspects[node] = (heard, continuesEarlier ? earlier.FirstHeard : now, now);
    }

    /// <summary>Whether a voter has been heard with another data directory for long enough, and recently.</summary>
    public bool HasLostData(NodeId node, Instant now)
    {
        if (_suspects.Count == 0 || !_suspects.TryGetValue(node, out var suspect))
        {
            return false;
        }

        return suspect.LastHeard.MsSince(suspect.FirstHeard) >= ConfirmAfterMs && now.MsSince(suspect.LastHeard) < ExpireAfterMs;
    }
}
