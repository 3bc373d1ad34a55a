using Flotilla.Shards;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Transactions;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Transactions;

/// <summary>A step of a transaction that a shard has applied.</summary>
public enum Milestone
{
    Prepared,
    Decided,
    Finished,
    Aborted,
    Forgotten,
}

/// <summary>Finds the moment at which a leader applies a step, so that a fault can strike before anybody acts on it.</summary>
public static class Milestones
{
    /// <summary>Continues right after the next such step, before any other event. Null if none comes within so many seconds.</summary>
    public static async Task<(WholeNode Leader, TransactionAttempt Attempt)?> NextAsync(
        this SimulatedCluster cluster, Milestone milestone, double seconds)
    {
        var (story, end) = (SimulatedProcess.Running, cluster.World.Now + TimeSpan.FromSeconds(seconds));
        var reached = new TaskCompletionSource<(WholeNode, TransactionAttempt)?>();
        var watches = cluster.Running.Select(node => cluster[node])
            .SelectMany(node => node.Replicas.Select(replica => new Watch(node, replica, milestone))).ToArray();
        cluster.World.Stepped += Check;
        return await reached.Task;

        void Check(object? sender, EventArgs e)
        {
            var found = Array.Find(watches, static watch => watch.HasReached());
            if (found is not null || cluster.World.Now >= end)
            {
                cluster.World.Stepped -= Check;
                _ = story.Enter(() => reached.TrySetResult(found is null ? null : (found.Node, found.Attempt!)));
            }
        }
    }

    private sealed class Watch(WholeNode node, Replica replica, Milestone milestone)
    {
        private Raft.LogIndex _applied = replica.LastApplied;
        private TransactionAttempt[] _attempts = AttemptsIn(replica.Transactions, milestone);

        public WholeNode Node => node;

        public TransactionAttempt? Attempt { get; private set; }

        public bool HasReached()
        {
            if (_applied == replica.LastApplied)
            {
                return false;
            }

            (var before, _attempts, _applied) = (_attempts, AttemptsIn(replica.Transactions, milestone), replica.LastApplied);
            var changed = milestone is Milestone.Finished or Milestone.Forgotten ? before.Except(_attempts) : _attempts.Except(before);
            Attempt = changed.FirstOrDefault();
            return Attempt is not null && replica.Raft.Role == Raft.Role.Leader;
        }

        private static TransactionAttempt[] AttemptsIn(TransactionTable table, Milestone milestone) => milestone switch
        {
            Milestone.Prepared or Milestone.Finished => [.. table.Parts.Select(static part => part.Attempt)],
            Milestone.Aborted => [.. table.Decisions.Where(static one => one.Committed.Count == 0).Select(static one => one.Attempt)],
            _ => [.. table.Decisions.Where(static one => one.Committed.Count > 0).Select(static one => one.Attempt)],
        };
    }
}
