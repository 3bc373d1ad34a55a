using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways.Backups;

/// <summary>
/// Gives a backup the state of a local replica: either the current state, or the one that was kept for a backup snapshot.
/// <para>In the modes quorum and async, recent writes are outside the log until the current period of such writes (the register epoch)
/// ends. A backup of the current state must wait for that.</para>
/// </summary>
internal sealed class BackupServer(
    ClusterState cluster, RecordWriter records, KeptSnapshots snapshots, BulkThrottle throttle, TimeSpan timeout) : IBackups
{
    // The pause between two checks whether a register epoch has ended.
    private const int EpochPollMs = 20;

    /// <inheritdoc/>
    public Task ThrottleAsync(int bytes) => throttle.PayAsync(bytes, static time => Machine.Current.Delay(time));

    /// <inheritdoc/>
    public async ValueTask<BackupAnswer> TakeAsync(ShardId shard, bool awaitsTransactions)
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
            return Refused(ResultCode.NotLeader, $"this node has no voting replica of shard {shard}");
        }

        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        var reader = new ReplicaReader(route, local, deadline);
        while (true)
        {
            // Each round needs a new read. The end of a register epoch adds writes that an earlier read does not cover.
            if (await reader.CatchUpAsync() is { } failure)
            {
                return Refused(failure.Code, failure.Detail!);
            }

            if (awaitsTransactions && await WaitForPreparedWritesAsync(reader) is { } refusal)
            {
                return Refused(ResultCode.NoQuorum, refusal);
            }

            if (await reader.TakeAsync(records, static _ => true) is var (image, disk))
            {
                return new BackupAnswer(ResultCode.Ok, table.ClusterId, image, route.Leader.Leader, null, null) { View = disk };
            }

            // There is no state to take: either time has run out, or a register epoch is open, which only the leader can end.
            if (local.Status.Epoch is null && NodeClock.Now.PlusMs(EpochPollMs) >= deadline)
            {
                return Refused(ResultCode.NoQuorum, ReplicaReader.Late);
            }

            if (local.Status.Role != Role.Leader)
            {
                return Refused(ResultCode.NotLeader, $"shard {shard} is in mode quorum or async, "
                    + "which its leader must interrupt for a backup");
            }

            if (NodeClock.Now.PlusMs(2 * EpochPollMs) >= deadline)
            {
                return Refused(
                    ResultCode.NoQuorum,
                    $"shard {shard} is in mode quorum or async, which can't be interrupted because not every voter answers");
            }

            await Machine.Current.Delay(EpochPollMs);
        }

        BackupAnswer Refused(ResultCode code, string detail) => new(
            code, table.ClusterId, null, route.Leader.Leader, cluster.HttpOf(route.Leader.Leader), detail);
    }

    /// <inheritdoc/>
    public BackupAnswer Open(ShardId shard, ulong snapshotId)
    {
        var (code, state) = snapshots.Lend(snapshotId, shard);
        var detail = code switch
        {
            ResultCode.NotFound => $"This node does not keep shard {shard} of that backup snapshot. Try another node, "
                + "or create a new snapshot.",
            ResultCode.Overloaded => $"Shard {shard} of that backup snapshot is already being read here. Try again later, "
                + "or try another node.",
            _ => null,
        };
        return new BackupAnswer(code, cluster.Table.ClusterId, state?.Image, default, null, detail) { View = state };
    }

    /// <summary>
    /// Waits until the writes that are prepared now have been committed or aborted. A cross-shard transaction is acknowledged before all
    /// its shards have applied it, so the backup could miss it otherwise. Returns null on success, or else the reason for the failure.
    /// </summary>
    private static Task<string?> WaitForPreparedWritesAsync(ReplicaReader reader)
    {
        LogIndex? appliedAtFirstPoll = null;
        return reader.AwaitAsync(replica =>
        {
            appliedAtFirstPoll ??= replica.LastApplied;
            return replica.Backups.PartRefusal(appliedAtFirstPoll.Value);
        });
    }
}
