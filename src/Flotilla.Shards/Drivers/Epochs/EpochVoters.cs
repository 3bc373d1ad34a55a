using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Hosting.Epochs;

namespace Flotilla.Shards.Drivers.Epochs;

/// <summary>
/// Tells a leader which voters matter when it ends a <em>register epoch</em>, a period in the leaderless mode quorum or async. The leader
/// first <em>seals</em> the epoch with a log entry. It then reads the writes that the voters have made, to merge them into the log.
/// </summary>
/// <param name="state">The epoch.</param>
/// <param name="raft">The leader.</param>
/// <param name="replaced">Knows the voters that have lost their data directory.</param>
/// <param name="now">The monotonic clock.</param>
internal sealed class EpochVoters(EpochState state, Raft.Raft raft, ReplacedDirectories replaced, Instant now)
{
    /// <summary>
    /// Whether a voter of an epoch is no longer a member. During an epoch only a forced recovery can cause that, so the voter is lost.
    /// </summary>
    public static bool IsNoMember(Raft.Raft raft, string voter) => raft.Configuration.Find(new NodeId(voter)) is null;

    /// <summary>The size of a majority of an epoch's voters.</summary>
    public static int MajorityOf(EpochState state) => (state.Voters.Count / 2) + 1;

    /// <summary>
    /// The voters to read. In quorum these are all members, and any majority of them is enough. In async, stalled voters and voters that
    /// have lost their data directory are skipped. A forced switch also skips silent voters, as long as a majority remains.
    /// </summary>
    /// <param name="stalled">The voters that a forced switch has given up, because they could not be read to the end.</param>
    /// <param name="silent">The voters that did not answer the last round of heartbeats.</param>
    /// <param name="host">Knows the voters whose memory is overfull.</param>
    /// <param name="isForced">Whether the operator accepts the loss of writes.</param>
    public List<Voter> ToRead(List<NodeId> stalled, IReadOnlyList<NodeId> silent, RegisterHost host, bool isForced)
    {
        var members = Enumerable.Range(0, state.Voters.Count)
            .Where(index => !IsNoMember(raft, state.Voters[index]))
            .Select(static index => new Voter((ushort)index));
        if (state.Kind == RegisterKind.Quorum)
        {
            return [.. members];
        }

        List<Voter> readable = [.. members.Where(voter => IsReadable(NodeOf(voter)))];
        List<Voter> alive = [.. readable.Where(voter => IsAlive(NodeOf(voter)))];
        return isForced && alive.Count >= Math.Min(MajorityOf(state), readable.Count) ? alive : readable;

        bool IsReadable(NodeId node) => !replaced.HasLostData(node, now) && !stalled.Contains(node);

        // A node with overfull memory is listed as silent before the seal, although it answers.
        bool IsAlive(NodeId node) => !silent.Contains(node) || host.Overfull.Contains(node);
    }

    /// <summary>The voters that may still have data, and have not answered a round of heartbeats.</summary>
    public List<NodeId> SilentIn(ulong round, RegisterHost host)
    {
        // Before the seal, two kinds of voters count as silent although they answer. A voter with a full disk could not store the seal,
        // and so could not be read. A voter with overfull memory would receive, by the merge, the values that async withholds from it.
        IReadOnlyList<NodeId> full = state.IsSealed ? [] : [.. raft.WithoutSpace, .. host.Overfull];
        var silent = new List<NodeId>();
        foreach (var voter in state.Voters)
        {
            var node = new NodeId(voter);
            var mayHaveData = !IsNoMember(raft, voter) && !replaced.HasLostData(node, now);
            if (mayHaveData && (!raft.HasAnswered(node, round) || full.Contains(node)))
            {
                silent.Add(node);
            }
        }

        return silent;
    }

    private NodeId NodeOf(Voter voter) => new(state.Voters[voter.Number]);
}
