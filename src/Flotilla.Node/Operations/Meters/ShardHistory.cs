using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Operations.Meters;

/// <summary>
/// Detects incidents in the shards led here by comparing each shard with its state before. Only the leader reports them, so no
/// incident is reported twice. One thread at a time.
/// </summary>
internal sealed class ShardHistory
{
    private readonly Dictionary<ShardId, ShardStatus> _before = [];

    /// <summary>
    /// Returns the incidents since the last call. A shard that is new here, or was led elsewhere until now, has none.
    /// </summary>
    /// <param name="status">The cluster as this node knows it.</param>
    /// <param name="timeMs">The time, in milliseconds since 1970.</param>
    public IReadOnlyList<Incident> Observe(ClusterStatus status, long timeMs)
    {
        var incidents = new List<Incident>();
        foreach (var shard in status.Shards)
        {
            if (shard.Leader != status.Node)
            {
                _before.Remove(shard.Shard);
                continue;
            }

            if (_before.TryGetValue(shard.Shard, out var before))
            {
                incidents.AddRange(Compare(before, shard).Select(found =>
                    new Incident(timeMs, found.Kind, found.Text) { Shard = shard.Shard, Node = found.Node }));
            }

            _before[shard.Shard] = shard;
        }

        return incidents;
    }

    private static IEnumerable<(IncidentKind Kind, string Text, NodeId Node)> Compare(ShardStatus before, ShardStatus now)
    {
        if (before.Mode != now.Mode)
        {
            yield return (IncidentKind.Mode, $"Shard {now.Shard} replicates in mode {now.Mode}, no longer in {before.Mode}.", default);
        }

        if (before.State != now.State)
        {
            yield return (IncidentKind.Shard, $"Shard {now.Shard} is {now.State}.", default);
        }

        foreach (var node in now.Voters.Except(before.Voters))
        {
            yield return (IncidentKind.Member, $"{node} votes in shard {now.Shard}.", node);
        }

        foreach (var node in before.Voters.Except(now.Voters))
        {
            yield return (IncidentKind.Member, $"{node} has left shard {now.Shard}.", node);
        }

        // Slots leave in many small moves. Only the begin of the first and the end of the last are reported.
        if (!GivesSlots(before) && GivesSlots(now))
        {
            yield return (IncidentKind.Move, $"Slots begin to move away from shard {now.Shard}.", default);
        }
        else if (GivesSlots(before) && !GivesSlots(now))
        {
            yield return (IncidentKind.Move, $"No more slots move away from shard {now.Shard}.", default);
        }
    }

    // A decided move has no slots, so it counts as finished.
    private static bool GivesSlots(ShardStatus shard) => shard.Moves?.Any(static move => !move.IsIncoming && move.Slots > 0) == true;
}
