using Flotilla.Raft;

namespace Flotilla.Shards.Hosting;

/// <summary>What the wall clocks of a group of voters say.</summary>
public enum ClockAgreement
{
    /// <summary>The clocks of a majority are not known. The result is this process's own clock.</summary>
    Unknown,

    /// <summary>No majority agrees, but a voter whose clock is not known may decide. The result is the earliest clock.</summary>
    Undecided,

    /// <summary>All clocks are known, and no majority agrees. The result is the earliest clock.</summary>
    Disputed,

    /// <summary>A majority agrees. The result is the median, which a single wrong clock can't move past a correct one.</summary>
    Agreed,
}

/// <summary>The time of a group of voters.</summary>
/// <param name="Agreement">How far the time can be trusted.</param>
/// <param name="OriginMs">The time, as a <see cref="ClockReading.OriginMs"/> of this process.</param>
public readonly record struct ClockVote(ClockAgreement Agreement, long OriginMs);

/// <summary>
/// The wall clocks of the other nodes, from which a shard finds the time that a majority of its voters agrees on. So a single wrong clock
/// can't make records expire early. Immutable.
/// <para>Each clock is stored as an <em>origin</em> (<see cref="ClockReading.OriginMs"/>): the time that it showed when this process's
/// monotonic clock was zero. An origin stays valid as time passes, and does not change when this process's wall clock is set.</para>
/// </summary>
/// <param name="originsMs">The clock of each other node.</param>
public sealed class PeerClocks(IReadOnlyDictionary<NodeId, long> originsMs)
{
    /// <summary>Clocks agree if they differ by at most this much. NTP keeps them within some milliseconds.</summary>
    public const long ToleranceMs = 1000;

    /// <summary>Measurements over the network are no more exact than this, so within it a process prefers its own clock.</summary>
    public const long NoiseMs = 20;

    /// <summary>No other node is connected.</summary>
    public static PeerClocks None { get; } = new(new Dictionary<NodeId, long>());

    /// <summary>The clock of each other node.</summary>
    public IReadOnlyDictionary<NodeId, long> OriginsMs => originsMs;

    /// <summary>Finds the time that a majority of the voters agrees on.</summary>
    /// <param name="voters">The voters, with or without this process.</param>
    /// <param name="self">This process.</param>
    /// <param name="ownOriginMs">The clock of this process.</param>
    public ClockVote Vote(IReadOnlyList<NodeId> voters, NodeId self, long ownOriginMs)
    {
        ArgumentNullException.ThrowIfNull(voters);
        var known = new List<long>(voters.Count);
        foreach (var voter in voters)
        {
            if (voter == self)
            {
                known.Add(ownOriginMs);
            }
            else if (originsMs.TryGetValue(voter, out var originMs))
            {
                var isWithinNoise = Math.Abs(originMs - ownOriginMs) <= NoiseMs;
                known.Add(isWithinNoise ? ownOriginMs : originMs);
            }
        }

        var majority = (voters.Count / 2) + 1;
        if (known.Count < majority)
        {
            return new(ClockAgreement.Unknown, ownOriginMs);
        }

        // A majority agrees if that many neighbours in the sorted list lie within the tolerance.
        known.Sort();
        for (var first = 0; first + majority <= known.Count; first++)
        {
            var last = first + majority - 1;
            if (known[last] - known[first] <= ToleranceMs)
            {
                var median = known[(known.Count - 1) / 2];
                return new(ClockAgreement.Agreed, median);
            }
        }

        return new(known.Count == voters.Count ? ClockAgreement.Disputed : ClockAgreement.Undecided, known[0]);
    }
}
