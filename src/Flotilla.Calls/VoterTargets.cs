using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Calls;

/// <summary>
/// Chooses the node to ask while a shard is in a leaderless mode (quorum or async), in which any voter executes calls. The first choice is
/// the replica on this node. Otherwise each attempt goes to another voter. The key's slot determines the first one, so that the same voter
/// usually coordinates a slot, and all voters coordinate some slots.
/// </summary>
/// <remarks>
/// A dead voter causes no delay: its connection ends at once, and it is not asked again. A voter may also hang. If nothing arrives from it
/// for <see cref="SilentMs"/> while a call waits, the call goes to another voter, and so do new calls until something arrives. The limit
/// grows with each attempt, so that a slow cluster still answers. It is safe to ask another voter: reads can be repeated, requesting a
/// version for a write stores nothing, and a retried write keeps its version, so it takes effect once (<see cref="RegisterNames"/>).
/// </remarks>
internal sealed class VoterTargets(ICluster cluster)
{
    /// <summary>How long a voter may be silent while a call waits for it.</summary>
    private const double SilentMs = 30;

    private const int MaxDoublings = 4;

    /// <summary>Chooses the voter for an attempt.</summary>
    public Target Choose(in ReplicaRequest request, IRoute route, int attempt)
    {
        // The routing table may not show yet that the shard is in a leaderless mode. The voters of its Raft group are used then.
        var voters = route.EpochVoters is { Count: > 0 } known ? known : route.Voters;
        var isVoterHere = route.IsHere && voters.Contains(cluster.Self);

        // The local voter takes the first attempt, and one in each further round of the voters. Without forwarding it takes all.
        if (isVoterHere && (!request.Forward || attempt % voters.Count == 0))
        {
            return Here(route);
        }

        var firstIndex = request.Command.Key.IsEmpty ? route.Shard.Value : Slot.Of(request.Command.Key.Span).Value;
        var index = firstIndex + attempt;
        var other = Reachable(voters, index, alsoSuspects: false);
        if (other.IsNone)
        {
            other = Reachable(voters, index, alsoSuspects: true);
        }

        if (!request.Forward)
        {
            return new Target(Location.Elsewhere, route, other) { IsOpen = true };
        }

        if (!other.IsNone)
        {
            var timeoutMs = SilentMs * (1 << Math.Min(attempt, MaxDoublings));
            return new Target(Location.There, route, other) { IsOpen = true, AnyReplica = true, TimeoutMs = timeoutMs };
        }

        return isVoterHere
            ? Here(route)
            : new Target(Location.Nowhere, route, default)
            {
                IsOpen = true,
                Why = $"no voter of shard {route.Shard} ({string.Join(", ", voters)}) can be reached",
            };
    }

    private Target Here(IRoute route) => new(Location.Here, route, cluster.Self) { IsOpen = true };

    /// <summary>
    /// One of the other voters that can be reached, selected by <paramref name="index"/> modulo their number; none if there is none.
    /// Suspects, which have recently failed to answer in time, count only with <paramref name="alsoSuspects"/>.
    /// </summary>
    private NodeId Reachable(IReadOnlyList<NodeId> voters, int index, bool alsoSuspects)
    {
        var count = 0;
        foreach (var voter in voters)
        {
            count += MayQuery(voter, alsoSuspects) ? 1 : 0;
        }

        var skip = count == 0 ? 0 : index % count;
        foreach (var voter in voters)
        {
            if (!MayQuery(voter, alsoSuspects))
            {
                continue;
            }

            if (skip == 0)
            {
                return voter;
            }

            skip--;
        }

        return default;
    }

    private bool MayQuery(NodeId voter, bool alsoSuspects) =>
        voter != cluster.Self && cluster.Reaches(voter) && (alsoSuspects || !cluster.IsSuspect(voter));
}
