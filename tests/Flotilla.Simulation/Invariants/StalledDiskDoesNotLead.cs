using Flotilla.Raft;
using Flotilla.Simulation.Nodes;
using Flotilla.Testing;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// A leader whose disk acknowledges nothing hands over leadership or steps down (hazard 5). This takes about
/// <see cref="RaftOptions.DiskStallMs"/>, and an election timeout for each successor that it tries. A leader without other voters
/// is exempt. A voter with such a disk grants no pre-vote, since the candidate would raise its term for a vote that never comes.
/// </summary>
public sealed class StalledDiskDoesNotLead(Scheduler scheduler, RaftOptions options, int nodes) : Invariant
{
    private const long UsPerSlowMs = 1150; // A clock may be ten per cent slow.

    // The leader tries each successor twice if an operator has just requested a transfer.
    private readonly long _timeoutUs = (options.DiskStallMs + (2L * (nodes - 1) * options.ElectionTimeoutMs)) * UsPerSlowMs;

    private readonly Dictionary<HostedReplica, long> _leadsOthersSinceUs = [];

    /// <inheritdoc/>
    public override void Sending(HostedReplica hosted, NodeId to, Message message)
    {
        if (message is RequestVoteReply { PreVote: true, Granted: true }
            && scheduler.NowUs - Math.Max(hosted.OwedSinceUs, hosted.Node.Clock.SlowUntilUs) > options.DiskStallMs * UsPerSlowMs)
        {
            throw Broken(
                $"{hosted.Name} grants {to} a pre-vote though its disk has acknowledged nothing "
                + $"for {(scheduler.NowUs - hosted.OwedSinceUs) / 1000} ms (hazard 3)");
        }
    }

    /// <inheritdoc/>
    public override void Stepped(HostedReplica hosted)
    {
        if (hosted.Replica.Raft is not { Role: Role.Leader, Configuration.Voters.Count: > 1 })
        {
            _leadsOthersSinceUs.Remove(hosted);
            return;
        }

        _leadsOthersSinceUs.TryAdd(hosted, scheduler.NowUs);
        var since = Math.Max(Math.Max(hosted.OwedSinceUs, hosted.Node.DisturbedAtUs), _leadsOthersSinceUs[hosted]);
        if (hosted.Node.DisturbedAtUs <= scheduler.NowUs && scheduler.NowUs - since > _timeoutUs)
        {
            throw Broken(
                $"{hosted.Name} leads {hosted.Replica.Raft.Term} though its disk has acknowledged nothing "
                + $"for {(scheduler.NowUs - hosted.OwedSinceUs) / 1000} ms");
        }
    }
}
