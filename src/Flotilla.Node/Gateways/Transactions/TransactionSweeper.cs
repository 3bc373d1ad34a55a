using System.Collections.Concurrent;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// Finishes the two-phase commits that were left open at the shards that this node leads, so that nothing depends on the gateway that began
/// them. A part is a prepared write, a holder is a shard that has one, and the anchor is the shard that records the decision.
/// <para>For an overdue part, the sweeper asks the anchor for the outcome. For an overdue decision, it tells the holders the outcome again,
/// in batches, and then lets the anchor forget the decision.</para>
/// </summary>
/// <remarks>Each pair of shards has its own task, so a shard that is down delays no other. A retired shard has nothing left.</remarks>
internal sealed class TransactionSweeper(LocalReplicas replicas, Gossip gossip, Settler settler) : PeriodicTask("the end of transactions")
{
    private readonly ConcurrentQueue<(Party Own, Part[] Parts, Decision[] Decisions)> _overdue = new();
    private readonly Dictionary<(Party Anchor, Party Holder, bool RunsAtHolder), Task> _running = [];
    private Instant _nextCheck;

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        // Awaiting a task that has ended passes its exception on.
        foreach (var (pair, ended) in _running.Where(static entry => entry.Value.IsCompleted).ToArray())
        {
            _running.Remove(pair);
            await ended;
        }

        while (_overdue.TryDequeue(out var next))
        {
            Sweep(next.Own, next.Parts, next.Decisions);
        }

        if (NodeClock.Now >= _nextCheck)
        {
            _nextCheck = NodeClock.Now.PlusMs(Wheel.TickMs / 2.0);
            foreach (var hosted in replicas.Host.Replicas.Where(static hosted => hosted.HasTransactions))
            {
                CollectOverdue(hosted);
            }
        }

        return TimeSpan.FromMilliseconds(Wheel.TickMs);
    }

    // Followers are asked too, so that a new leader knows how old the parts are.
    private void CollectOverdue(HostedReplica hosted) => hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, (replica, clock) =>
    {
        var own = new Party(hosted.Genesis.Shard, hosted.Genesis.Group);
        var (parts, decisions) = replica.Overdue(clock.Now);
        if (decisions.Length > 0 && replica.Options.Channels is { } channels)
        {
            // Holders unlock their keys when they learn a decision. The next write must not overtake the transaction's pub/sub messages.
            Add(own, parts, []);
            channels.WhenPublished(own.Group, () => Add(own, [], decisions));
        }
        else
        {
            Add(own, parts, decisions);
        }
    }));

    private void Add(Party own, Part[] parts, Decision[] decisions)
    {
        if (parts.Length + decisions.Length > 0)
        {
            _overdue.Enqueue((own, parts, decisions));
            Wake();
        }
    }

    private void Sweep(Party own, Part[] parts, Decision[] decisions)
    {
        var retired = ShardLife.Gone(gossip.View);
        SettleParts(own, parts, retired.Contains);
        RepeatDecisions(own, decisions, retired.Contains);
    }

    // This shard is the holder. A retired anchor has no commit left to report, so its attempts are aborted.
    private void SettleParts(Party own, Part[] parts, Func<GroupId, bool> isRetired)
    {
        foreach (var attempts in parts.Select(static part => part.Attempt).GroupBy(static attempt => attempt.Anchor))
        {
            var anchor = attempts.Key;
            Begin((anchor, own, RunsAtHolder: true), attempts, batch => isRetired(anchor.Group)
                ? settler.FinishAsync(own, [.. batch.Select(static attempt => (attempt.Id, Settler.Abort))])
                : settler.ResolveAsync(own, batch));
        }
    }

    // This shard is the anchor. It may forget a decision for a holder once that holder has committed its part, or has retired.
    private void RepeatDecisions(Party own, Decision[] decisions, Func<GroupId, bool> isRetired)
    {
        // An aborted attempt has no committed parts. DefaultIfEmpty gives it one without a holder, so that it is forgotten too.
        var commits = decisions.SelectMany(
            static decision => decision.Committed.DefaultIfEmpty(), static (decision, part) => (decision.Attempt.Id, Part: part));
        foreach (var ofHolder in commits.GroupBy(static commit => commit.Part.Party, static commit => (commit.Id, commit.Part.Index)))
        {
            var holder = ofHolder.Key;
            Begin((own, holder, RunsAtHolder: false), ofHolder, async batch =>
            {
                var hasNobodyToTell = holder == default || isRetired(holder.Group);
                if (hasNobodyToTell || await settler.FinishAsync(holder, batch))
                {
                    var forget = new Settlement.Forget(own.Group, holder.Group, [.. batch.Select(static commit => commit.Id)]);
                    await settler.SendAsync(own, forget);
                }
            });
        }
    }

    /// <summary>Starts to settle attempts in batches, unless the same kind of work is still running for this pair of shards.</summary>
    private void Begin<T>((Party Anchor, Party Holder, bool RunsAtHolder) pair, IEnumerable<T> attempts, Func<T[], Task> settle)
    {
        if (!_running.ContainsKey(pair))
        {
            _running[pair] = Task.WhenAll(attempts.Chunk(Settlement.MaxAttempts).Select(settle));
        }
    }
}
