using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Image;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Takes the state of shards from the replicas here. It first makes a linearizable read: the replica then has applied every write
/// that was acknowledged before the read began. So the state of a follower is as good as the leader's. If the replicas
/// differ, each gives its own state as it is, so that an operator can compare them.
/// </summary>
internal sealed class BackupServer(ClusterState cluster, RecordWriter records, TimeSpan timeout) : IBackups
{
    // The pause between two checks whether a register epoch has ended.
    private const int EndingPauseMs = 20;

    /// <inheritdoc/>
    public async ValueTask<BackupAnswer> TakeAsync(ShardId shard)
    {
        var table = cluster.Table;
        if (table.Shards.FirstOrDefault(r => r.Shard == shard) is not { } route)
        {
            return new BackupAnswer(
                ResultCode.BadRequest,
                table.ClusterId,
                null,
                default,
                null,
                $"There is no shard {shard}; there are {string.Join(", ", table.Shards.Select(static r => r.Shard))}.");
        }

        if (route.Serving is not { } local)
        {
            return Refused(ResultCode.NotLeader, $"this node has no replica of shard {shard} that votes");
        }

        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        while (true)
        {
            // Each round needs a new read. The end of a register epoch adds writes that an earlier read does not cover.
            var read = new Ask(default, shard, Stale: false, Forward: false, deadline)
            {
                Page = ScanRequest.Nothing, // A read that meets an expired record needs the leader, and room in the log.
            };
            if (local.View.Divergence is null
                && await Attempts.LocalAsync(local, read, route.Leader.Leader) is { Code: not ResultCode.Ok } outcome)
            {
                return Refused(outcome.Code, outcome.Detail ?? $"shard {shard} has no leader that confirms what the replica here has");
            }

            var taken = new TaskCompletionSource<Taken>(TaskCreationOptions.RunContinuationsAsynchronously);
            if (!local.PostBetweenEntries(replica => _ = TakeAsync(replica, taken)))
            {
                return Refused(ResultCode.NotLeader, "this node is stopping");
            }

            // If the loop ends meanwhile, the task never completes, so the wait has a limit.
            await ((Task)taken.Task).Within(TimeSpan.FromMilliseconds(Math.Max(1, deadline.MsSince(NodeClock.Now)))).Quietly();
            if (taken.TrySetCanceled())
            {
                return Refused(ResultCode.NoQuorum, "time ran out");
            }

            var (image, view, leads) = await taken.Task;
            if (image is not null)
            {
                return new BackupAnswer(ResultCode.Ok, table.ClusterId, image, route.Leader.Leader, null, null) { View = view };
            }

            if (!leads)
            {
                return Refused(ResultCode.NotLeader, $"shard {shard} is open in a register mode, which its leader ends for a backup");
            }

            if (NodeClock.Now >= deadline)
            {
                return Refused(
                    ResultCode.NoQuorum,
                    $"shard {shard} is open in a register mode, and not every voter answers, so that it can't be ended");
            }

            await Machine.Current.Delay(EndingPauseMs);
        }

        BackupAnswer Refused(ResultCode code, string detail) => new(
            code, table.ClusterId, null, route.Leader.Leader, cluster.HttpOf(route.Leader.Leader), detail);
    }

    // It begins on the loop.
    private async Task TakeAsync(Replica replica, TaskCompletionSource<Taken> taken)
    {
        var (image, leads) = (replica.TakeBackup(), replica.Raft.Role == Role.Leader);
        var view = image is null ? null : await records.OpenAsync(image);
        if (!taken.TrySetResult(new Taken(image, view, leads)))
        {
            view?.Dispose();
        }
    }

    private sealed record Taken(StateImage? Image, IDisposable? View, bool Leads);
}
