using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;

namespace Flotilla.Node.Replicas;

/// <summary>
/// Hands over the leadership of this node's shards. Raft chooses the most caught-up voter; this class decides only when to ask and
/// how long to wait.
/// </summary>
internal sealed class Handover(ClusterState cluster, PeerTransport transport, IReadOnlyList<ShardLoop> loops)
{
    private const int PollMs = 10;
    private const double RetryMs = 100;

    /// <summary>Asks other voters to lead this node's shards. Never waits.</summary>
    public void Begin()
    {
        foreach (var route in cluster.Table.Shards)
        {
            if (CanHandOver(route))
            {
                RequestTransfer(route);
            }
        }
    }

    /// <summary>Like <see cref="Begin"/>, but skips shards whose other voters would all decline, since a transfer delays writes.</summary>
    public void BeginWhereOthersAreWilling()
    {
        foreach (var route in cluster.Table.Shards.Where(route => CanHandOver(route) && HasWillingVoter(route)))
        {
            RequestTransfer(route);
        }
    }

    /// <summary>Whether another voter of a shard is alive and does not avoid leadership.</summary>
    public bool HasWillingVoter(ShardRoute route) =>
        route.Voters.Any(voter => voter != cluster.Self && transport.IsAlive(voter) && !cluster.AvoidsLeadership(voter));

    /// <summary>
    /// Hands over every shard that another living voter can lead. Returns when the new leaders are known, or after
    /// <paramref name="timeout"/>. The caller must have made this node avoid leadership, or its replicas might be elected again.
    /// </summary>
    public async Task FinishAsync(TimeSpan timeout)
    {
        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        var pending = new List<ShardRoute>();
        Instant retryAt = default;
        while (true)
        {
            foreach (var route in cluster.Table.Shards)
            {
                if (!pending.Contains(route) && CanHandOver(route))
                {
                    pending.Add(route);
                }
            }

            // A shard is done once another node is known to lead it.
            pending.RemoveAll(route => route.Leader.Leader is { IsNone: false } leader && leader != cluster.Self);
            if (pending.Count == 0 || NodeClock.Now >= deadline)
            {
                return;
            }

            // The transfer may have failed, or not have begun. Asking again is harmless while one is under way.
            if (NodeClock.Now >= retryAt)
            {
                retryAt = NodeClock.Now.PlusMs(RetryMs);
                pending.ForEach(RequestTransfer);
            }

            Task leaderChange = Waits.Any(pending.Select(route => route.Leader.Superseded));
            await leaderChange.Within(TimeSpan.FromMilliseconds(PollMs)).Quietly();
        }
    }

    /// <summary>
    /// Waits until every request of this node's own clients and every request at a replica here is answered, and the answers to
    /// other nodes are sent.
    /// </summary>
    /// <param name="underWay">Returns how many requests of its own clients have no answer.</param>
    /// <param name="timeout">The longest time to wait.</param>
    public async Task SettleAsync(Func<int> underWay, TimeSpan timeout)
    {
        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);

        // Wait for two idle checks in a row: answers given before the first check have been sent and read by the second.
        var idleChecks = 0;
        while (idleChecks < 2 && NodeClock.Now < deadline)
        {
            var isBusy = underWay() > 0 || transport.Links.Any(static link => link.Streams.Any(static stream => stream.OwesAnswers));
            foreach (var loop in loops)
            {
                // A loop that does not report its waiting requests by the deadline counts as busy.
                var waitingRequests = loop.CountWaitingAsync();
                var timeLeft = TimeSpan.FromMilliseconds(Math.Max(1, deadline.MsSince(NodeClock.Now)));
                await ((Task)waitingRequests).Within(timeLeft).Quietly();
                isBusy |= !waitingRequests.IsCompletedSuccessfully || await waitingRequests > 0;
            }

            idleChecks = isBusy ? 0 : idleChecks + 1;
            await Machine.Current.Delay(PollMs);
        }
    }

    private static void RequestTransfer(ShardRoute route) => route.Hosted!.Loop.Inbox.Post(
        LoopInput.ForAct(route.Hosted!, static (replica, clock) => replica.TransferLeadership(default, clock)));

    private bool CanHandOver(ShardRoute route) =>
        route.Local is { Status.Role: Role.Leader } && route.Voters.Any(voter => voter != cluster.Self && transport.IsAlive(voter));
}
