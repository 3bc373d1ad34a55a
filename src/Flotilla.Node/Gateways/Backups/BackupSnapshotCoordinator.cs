using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Backups;

/// <summary>
/// Creates a backup snapshot: a state of all shards that contains each cross-shard transaction completely or not at all
/// (docs/internals/backups.md). It takes four rounds of requests to the voters of all shards. Check waits for whatever may take long. Hold
/// pauses new cross-shard transactions. Mark records which transactions and slots each replica has (its mark). Keep retains the replica's
/// state for the backup to read.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>Keep is sent only after the round of Mark, and only to replicas that answered it.</b> Call the moment in between T.</item>
/// <item><b>A replica keeps its state only if it still has its <see cref="BackupMark"/>, after a linearizable read.</b> The marked entry
/// was committed before T, and the kept state has all that was committed at T. So that state has exactly the slots, and the transactions
/// of several shards, that its shard had at T. Since no shard had a prepared write at T, these transactions are whole.</item>
/// <item><b>The states have all slots.</b> So no shard that this process does not know had any at T.</item>
/// <item><b>Hold only makes success likely.</b> If it ends early, or misses a leader, a mark changes and the rounds start over.</item>
/// </list>
/// </remarks>
internal sealed class BackupSnapshotCoordinator(ClusterState cluster, PeerCalls calls, TimeSpan timeout) : IBackupSnapshots
{
    private const int ShortestPauseMs = 50;

    /// <summary>How long a round waits for the other replicas of a shard once one has succeeded.</summary>
    private static readonly TimeSpan Grace = TimeSpan.FromMilliseconds(200);

    private static readonly BackupStepReply NoAnswer = new(ChangeCode.Unreachable, "none of its voters answers");

    private static readonly BackupStep[] Rounds = [BackupStep.Check, BackupStep.Hold, BackupStep.Mark, BackupStep.Keep];

    /// <inheritdoc/>
    public async Task<BackupSnapshot> CreateAsync()
    {
        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds);
        while (true)
        {
            var id = Machine.Current.UniqueNumber();
            var begun = NodeClock.Now;
            var snapshot = await TryCreateAsync(id);
            TellAll(snapshot.Code == ResultCode.Ok ? BackupStep.Release : BackupStep.Drop, id);

            // Pause for at least as long as the attempt has held up transactions.
            var pauseMs = ShortestPauseMs + (int)NodeClock.Now.MsSince(begun);
            var retryMs = 2 * pauseMs; // The pause, and another attempt of about the same length.
            if (snapshot.Code != ResultCode.NoQuorum || NodeClock.Now.PlusMs(retryMs) >= deadline)
            {
                return snapshot;
            }

            await Machine.Current.Delay(pauseMs);
        }
    }

    /// <inheritdoc/>
    public void Renew(ulong snapshotId) => TellAll(BackupStep.Renew, snapshotId);

    /// <inheritdoc/>
    public void Drop(ulong snapshotId) => TellAll(BackupStep.Drop, snapshotId);

    private async Task<BackupSnapshot> TryCreateAsync(ulong id)
    {
        // At first all voters of a shard take part, with the leader in front. Each round leaves only those at which it has succeeded.
        Participants[] shards = [.. cluster.Table.Shards.Select(
            static route => new Participants(route, [.. route.Voters.OrderBy(voter => voter != route.Leader.Leader)], NoAnswer))];
        foreach (var step in Rounds)
        {
            shards = await Task.WhenAll(shards.Select(shard => RequestAsync(shard, step, id)));
            if (Array.Find(shards, static shard => shard.Nodes.Count == 0) is { } failed)
            {
                return new(
                    failed.Reply.Code == ChangeCode.Busy ? ResultCode.Overloaded : ResultCode.NoQuorum,
                    $"shard {failed.Route.Shard} could not be read: {failed.Reply.Detail}");
            }
        }

        return shards.Sum(static shard => shard.Reply.Slots) < Slot.Count
            ? new(ResultCode.NoQuorum, "the owners of some slots are not known here yet")
            : new(ResultCode.Ok, null) { Id = id, Shards = [.. shards.Select(static shard => (shard.Route.Shard, shard.Nodes))] };
    }

    /// <summary>Sends a step to the remaining replicas of a shard. Returns those at which it has succeeded in time.</summary>
    private async Task<Participants> RequestAsync(Participants shard, BackupStep step, ulong id)
    {
        var request = new BackupStepRequest(step, id);
        Task<BackupStepReply>[] replies = [.. shard.Nodes.Select(async node =>
            (await calls.CallAsync(node, shard.Route.Shard, request, KeptSnapshots.RoundTimeout)).Reply ?? NoAnswer)];
        var failure = NoAnswer;
        await foreach (var reply in Waits.Each(replies))
        {
            if (reply.Code == ChangeCode.Done)
            {
                await Waits.All(replies).Within(Grace).Quietly();
                return new(shard.Route, await SuccessfulAsync(shard.Nodes, replies), reply);
            }

            if (reply.Code != ChangeCode.Unreachable)
            {
                failure = reply; // A replica's own reason tells more than "no answer".
            }
        }

        return new(shard.Route, [], failure);
    }

    private static async Task<List<NodeId>> SuccessfulAsync(IReadOnlyList<NodeId> nodes, Task<BackupStepReply>[] replies)
    {
        var successful = new List<NodeId>();
        foreach (var (node, reply) in nodes.Zip(replies))
        {
            if (reply.IsCompleted && (await reply).Code == ChangeCode.Done)
            {
                successful.Add(node);
            }
        }

        return successful;
    }

    /// <summary>Sends a step to all nodes without waiting. At a node that misses it, the holds and the snapshot expire.</summary>
    private void TellAll(BackupStep step, ulong id) =>
        _ = calls.CallAllAsync(cluster.Nodes.Keys, PeerCalls.AnyShard, new BackupStepRequest(step, id), KeptSnapshots.RoundTimeout);

    /// <summary>The nodes at which all steps for a shard have succeeded so far, with one of the last replies.</summary>
    private sealed record Participants(ShardRoute Route, IReadOnlyList<NodeId> Nodes, BackupStepReply Reply);
}
