using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Saving;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Backups;

/// <summary>
/// Executes the steps of <see cref="BackupSnapshotCoordinator"/> at the local replicas, and keeps their states while a backup reads the
/// snapshot at any node. None of this is written to a log, so it also works with full disks. Thread-safe.
/// <para>A hold keeps a shard from beginning new cross-shard transactions. A mark records which transactions and slots a replica has, so
/// that a later step can check that they have not changed.</para>
/// </summary>
internal sealed class KeptSnapshots(ClusterState cluster, RecordWriter records, PeerCalls calls)
    : PeriodicTask("the expiry of backup snapshots")
{
    /// <summary>The time limit for a step and its messages. A hold expires this long after the last step.</summary>
    public static readonly TimeSpan RoundTimeout = TimeSpan.FromMilliseconds(1_500);

    private const int StepMs = 1_000;
    private const int LifeMs = 30_000;

    /// <summary>Limited because each backup snapshot keeps old records on disk, and the changes of one checkpoint in memory.</summary>
    private const int MaxSnapshots = 4;

    private static readonly TimeSpan Period = TimeSpan.FromSeconds(5);

    private readonly Lock _gate = new();
    private readonly List<Kept> _kept = [];

    /// <summary>Executes a step of a backup snapshot at this node.</summary>
    public async Task<BackupStepReply> HandleAsync(ShardId shard, BackupStepRequest request)
    {
        if (request.Step is BackupStep.Release or BackupStep.Renew or BackupStep.Drop)
        {
            EndHoldsAndSetExpiry(request.SnapshotId, drops: request.Step == BackupStep.Drop);
            return new(ChangeCode.Done);
        }

        return await StepAsync(shard, request.Step, request.SnapshotId);
    }

    /// <summary>Executes Check, Hold, Mark or Keep.</summary>
    private async Task<BackupStepReply> StepAsync(ShardId shard, BackupStep step, ulong id)
    {
        if (cluster.Table.Of(shard) is not { Serving: { } local } route)
        {
            return new(ChangeCode.NotLeader, $"node {cluster.Self} has no voting replica of it");
        }

        // Check is the first step, and creates the entry for this shard. The later steps look that entry up.
        var kept = step == BackupStep.Check ? Add(id, local) : Find(id, shard);
        if (kept is null)
        {
            return step == BackupStep.Check
                ? new(ChangeCode.Busy, $"{MaxSnapshots} backups are under way; one that was interrupted counts for {LifeMs / 1000} s")
                : new(ChangeCode.NotReady, $"node {cluster.Self} has restarted");
        }

        var reader = new ReplicaReader(route, local, NodeClock.Now.PlusMs(StepMs));
        if (step != BackupStep.Check)
        {
            // Hold begins the hold, and Mark and Keep extend it.
            _ = local.PostBetweenEntries(replica => replica.Backups.HoldForBackup(id, NodeClock.After(RoundTimeout)));
        }

        var refusal = await (step switch
        {
            BackupStep.Check => CheckAsync(reader),
            BackupStep.Keep => KeepAsync(reader, kept),
            _ => MarkAsync(reader, kept),
        });
        return new(refusal is null ? ChangeCode.Done : ChangeCode.NotReady, refusal, kept.Mark?.Slots.Count ?? 0);
    }

    /// <summary>Ends the holds of a backup snapshot in all shards, and either drops the snapshot or renews it.</summary>
    private void EndHoldsAndSetExpiry(ulong id, bool drops)
    {
        lock (_gate)
        {
            foreach (var kept in _kept.Where(kept => kept.Id == id))
            {
                _ = kept.Local.PostBetweenEntries(replica => replica.Backups.HoldForBackup(id, until: default));
                kept.Until = drops ? default : NodeClock.Now.PlusMs(LifeMs);
            }

            RemoveExpired();
        }
    }

    /// <summary>Lends a state to one reader at a time, until it is disposed. The code is Ok, NotFound or Overloaded.</summary>
    public (ResultCode Code, OpenImage? State) Lend(ulong id, ShardId shard)
    {
        lock (_gate)
        {
            if (Find(id, shard) is not { State: { } state } kept)
            {
                return (ResultCode.NotFound, null);
            }

            if (kept.IsLent)
            {
                return (ResultCode.Overloaded, null);
            }

            kept.IsLent = true;
            kept.WasRead = true;
            Wake();
            return (ResultCode.Ok, state with { Disk = new Loan(this, kept) });
        }
    }

    /// <summary>Drops all backup snapshots, before the disk is closed.</summary>
    public void DropAll()
    {
        lock (_gate)
        {
            _kept.ForEach(static kept => kept.Until = default);
            RemoveExpired();
        }
    }

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        // A backup reads its snapshot at one node at a time. So a snapshot that was read here is renewed at all nodes.
        List<ulong> readIds;
        lock (_gate)
        {
            readIds = [.. _kept.Where(static kept => kept.WasRead && !kept.IsDropped).Select(static kept => kept.Id).Distinct()];
            _kept.ForEach(static kept => kept.WasRead = kept.IsLent); // A state that is still lent counts for the next period too.
            readIds.ForEach(id => EndHoldsAndSetExpiry(id, drops: false));
            RemoveExpired();
        }

        foreach (var id in readIds)
        {
            var others = cluster.Nodes.Keys.Where(node => node != cluster.Self);
            _ = calls.CallAllAsync(others, PeerCalls.AnyShard, new BackupStepRequest(BackupStep.Renew, id), RoundTimeout);
        }

        return new(Period);
    }

    // This step and the two below return why they have failed, or null on success. Check waits for all that may take long, before any
    // hold begins: for a leader, for a stuck transaction, and for the shard to interrupt mode quorum or async.
    private static async Task<string?> CheckAsync(ReplicaReader reader)
    {
        LogIndex? appliedAtFirstPoll = null;
        return (await reader.CatchUpAsync())?.Detail ?? await reader.AwaitAsync(replica =>
        {
            appliedAtFirstPoll ??= replica.LastApplied;
            return replica.Backups.MarkRefusal(appliedAtFirstPoll.Value);
        });
    }

    // Serves both Hold and Mark: waits until no transaction is open, and records the mark. The mark from Hold is provisional, because
    // transactions that are still ending at other shards may change it.
    private static async Task<string?> MarkAsync(ReplicaReader reader, Kept kept)
    {
        BackupMark? mark = null;
        var refusal = (await reader.CatchUpAsync())?.Detail ?? await reader.AwaitAsync(replica =>
        {
            mark = replica.Backups.Mark;
            return replica.Backups.DrainRefusal();
        });
        kept.Mark = refusal is null ? mark : null;
        return refusal;
    }

    private async Task<string?> KeepAsync(ReplicaReader reader, Kept kept)
    {
        if (await reader.CatchUpAsync() is { } failure)
        {
            return failure.Detail;
        }

        var state = await reader.TakeAsync(records, replica => replica.Backups.Mark is { } mark && mark == kept.Mark);
        lock (_gate)
        {
            if (state is not null && kept.State is null && _kept.Contains(kept))
            {
                kept.State = state;
                return null;
            }
        }

        state?.Dispose();
        return "its transactions or moves did not pause; ask a node that reaches its leader";
    }

    private Kept? Add(ulong id, HostedReplica local)
    {
        lock (_gate)
        {
            if (_kept.Where(kept => kept.Id != id).DistinctBy(static kept => kept.Id).Count() >= MaxSnapshots)
            {
                return null;
            }

            _kept.Add(new Kept(id, local) { Until = NodeClock.After(Period + RoundTimeout) });
            return _kept[^1];
        }
    }

    private Kept? Find(ulong id, ShardId shard)
    {
        lock (_gate)
        {
            return _kept.Find(kept => kept.Id == id && kept.Local.Genesis.Shard == shard);
        }
    }

    private void RemoveExpired()
    {
        foreach (var kept in _kept.FindAll(static kept => !kept.IsLent && kept.Until <= NodeClock.Now))
        {
            kept.State?.Dispose();
            _kept.Remove(kept);
        }
    }

    /// <summary>One shard of one backup snapshot.</summary>
    private sealed class Kept(ulong id, HostedReplica local)
    {
        public ulong Id => id;

        public HostedReplica Local => local;

        /// <summary>When the entry expires; <c>default</c> once it has been dropped.</summary>
        public Instant Until { get; set; }

        public bool IsDropped => Until == default;

        public BackupMark? Mark { get; set; }

        public OpenImage? State { get; set; }

        public bool IsLent { get; set; }

        /// <summary>Whether the state was lent to a reader at some time since the last renewal.</summary>
        public bool WasRead { get; set; }
    }

    private sealed class Loan(KeptSnapshots snapshots, Kept kept) : IDisposable
    {
        public void Dispose()
        {
            lock (snapshots._gate)
            {
                kept.IsLent = false;
                snapshots.RemoveExpired();
            }
        }
    }
}
