using Flotilla.Raft.Progress;

namespace Flotilla.Raft;

/// <content>
/// Leadership transfer (dissertation, 3.10). The leader stops accepting proposals, brings the target up to date, and tells it to
/// start an election at once. If the target does not lead within an election timeout and any voter will do, the leader tries the
/// next one. After the last one it continues to lead.
/// <para>If the leader's own disk stalls (hazard 5), it starts a transfer by itself, and steps down if that fails. Otherwise its
/// heartbeats would prevent the election of a leader whose disk works.</para>
/// </content>
public sealed partial class Raft
{
    /// <summary>The number of additional election timeouts that a replica that avoids leadership waits before it requests votes.</summary>
    private const int AvoidanceTimeouts = 4;

    private LeadershipTransfer? _transfer;

    /// <summary>A transfer in progress.</summary>
    /// <param name="Target">The voter that should lead next.</param>
    /// <param name="Deadline">When this attempt has failed.</param>
    /// <param name="Anyone">Any voter will do, so another one is tried after the deadline.</param>
    /// <param name="BecauseDiskStalls">This leader began the transfer by itself, because its disk stalls.</param>
    /// <param name="Tried">The targets of the earlier attempts.</param>
    private sealed record LeadershipTransfer(
        NodeId Target,
        Instant Deadline,
        bool Anyone,
        bool BecauseDiskStalls,
        IReadOnlyList<NodeId> Tried)
    {
        public bool IsNotified { get; set; }
    }

    /// <summary>
    /// This replica should not lead if another can, for example because its disk is nearly full. It declines leadership
    /// transfers, and requests votes some election timeouts later than others. It votes and acknowledges as usual. Takes effect
    /// with the next election timer.
    /// </summary>
    public bool AvoidsLeadership { get; set; }

    private int AvoidanceDelayMs => AvoidsLeadership ? AvoidanceTimeouts * ElectionTimeoutMs : 0;

    /// <summary>
    /// Transfers leadership to <paramref name="target"/>. With no target, it goes to the live voter with the longest log, and to
    /// the next one if that voter does not lead within an election timeout. Returns false if this replica does not lead or is
    /// already handing over, if the target is not another voter, or if no voter answers.
    /// </summary>
    public bool TransferLeadership(NodeId target, Instant now)
    {
        _now = now;
        if (Role != Role.Leader || _transfer is not null)
        {
            return false;
        }

        if (!target.IsNone && !MayLead(target))
        {
            return false;
        }

        var follower = target.IsNone ? MostUpToDate([]) : FollowerOf(target);
        if (follower is null)
        {
            return false;
        }

        BeginTransfer(follower, anyone: target.IsNone, becauseDiskStalls: false, []);
        return true;
    }

    private void BeginTransfer(Follower target, bool anyone, bool becauseDiskStalls, IReadOnlyList<NodeId> tried)
    {
        Wake();
        _transfer = new LeadershipTransfer(target.Id, _now.PlusMs(_options.ElectionTimeoutMs), anyone, becauseDiskStalls, tried);
        MaybeFinishTransfer(target);
    }

    /// <summary>Tells the target to start its election once it has the whole log.</summary>
    private void MaybeFinishTransfer(Follower follower)
    {
        if (_transfer is { IsNotified: false } transfer && transfer.Target == follower.Id && follower.Match == Log.LastIndex)
        {
            transfer.IsNotified = true;
            SendTimeoutNow(follower.Id);
        }
    }

    /// <summary>
    /// Handles a transfer that has timed out, and starts one if this leader's disk stalls. Returns false if this replica stepped down.
    /// </summary>
    private bool TickTransfer()
    {
        if (_transfer is { } transfer && _now >= transfer.Deadline)
        {
            _transfer = null;
            IReadOnlyList<NodeId> tried = [.. transfer.Tried, transfer.Target];
            var isStillNeeded = !transfer.BecauseDiskStalls || DiskIsStalled;
            if (transfer.Anyone && isStillNeeded && MostUpToDate(tried) is { } next)
            {
                BeginTransfer(next, anyone: true, transfer.BecauseDiskStalls, tried);
            }
            else if (transfer.BecauseDiskStalls && DiskIsStalled)
            {
                StepDown(StepDownCause.DiskStalls);
                return false;
            }
        }

        if (_transfer is null && DiskIsStalled && MostUpToDate([]) is { } heir)
        {
            BeginTransfer(heir, anyone: true, becauseDiskStalls: true, []);
        }

        return true;
    }

    /// <summary>
    /// The follower with the longest log among those that answer and were not tried. In a quiet group, or one that has just
    /// woken, all followers count as answering.
    /// </summary>
    private Follower? MostUpToDate(IReadOnlyList<NodeId> tried)
    {
        Follower? best = null;
        var allCountAsAnswering = IsQuiet || _now.MsSince(_wokeAt) < ElectionTimeoutMs;
        foreach (var follower in _followers)
        {
            var answers = allCountAsAnswering || _now.MsSince(follower.LastHeard) < ElectionTimeoutMs;
            var isCandidate = answers && !tried.Contains(follower.Id) && MayLead(follower.Id);
            if (isCandidate && (best is null || follower.Match > best.Match))
            {
                best = follower;
            }
        }

        return best;
    }

    // If the data of the replicas has diverged, reads return the leader's version. So a leader hands over to a voter with other data only
    // if the leader itself was removed.
    private bool MayLead(NodeId id) =>
        Configuration.Find(id) is { Suffrage: Membership.Suffrage.Voter or Membership.Suffrage.Incoming }
        && !(IsOnOtherSide(id) && Configuration.IsVoter(_self));

    private void OnTimeoutNow(TimeoutNow request)
    {
        if (Role == Role.Follower && MayCampaign && !DiskIsStalled && !AvoidsLeadership)
        {
            Campaign(transfer: true, request.Lease);
        }
    }
}
