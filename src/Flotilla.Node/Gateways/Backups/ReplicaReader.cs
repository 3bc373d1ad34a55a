using Flotilla.Calls;
using Flotilla.Data;
using Flotilla.Node.Cluster;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Node.Gateways.Backups;

/// <summary>A shard's state. <paramref name="Disk"/> keeps its records readable until it is disposed.</summary>
internal sealed record OpenImage(StateImage Image, IDisposable Disk) : IDisposable
{
    /// <inheritdoc/>
    public void Dispose() => Disk.Dispose();
}

/// <summary>A shard's records and slots. <c>Disk</c> keeps the records readable until it is disposed.</summary>
internal sealed record OpenRecords(IRecordView Records, SlotSet Slots, IDisposable Disk) : IDisposable
{
    /// <inheritdoc/>
    public void Dispose() => Disk.Dispose();
}

/// <summary>
/// Lets backups and bulk reads use a local replica from another thread. Only the replica's event loop may touch its state, so each method
/// posts its work there, and waits for the result until a deadline.
/// </summary>
internal sealed class ReplicaReader(ShardRoute route, HostedReplica local, Instant deadline)
{
    /// <summary>Why a replica gave no answer.</summary>
    public const string Late = "time ran out";

    private const int LongestPauseMs = 20;

    /// <summary>
    /// Makes a linearizable read. Returns null on success, and otherwise the failure. After the read, the replica has applied all that was
    /// committed before, so a follower is as good as the leader. If the shard's replicas have diverged, the read is skipped: each replica
    /// gives its state as it is, so that an operator can compare them.
    /// </summary>
    public async Task<Outcome?> CatchUpAsync()
    {
        if (local.Status.Divergence is not null)
        {
            return null;
        }

        // The read asks for no records. If it met an expired record, it would need the leader and space in the log.
        var read = new ReplicaRequest(default, route.Shard, Stale: false, Forward: false, deadline) { Page = ScanRequest.Nothing };
        var outcome = await Attempts.LocalAsync(local, read, route.Leader.Leader);
        return outcome is { Code: not ResultCode.Ok } failure
            ? failure with { Detail = failure.Detail ?? $"shard {route.Shard} has no leader that confirms what the replica here has" }
            : null;
    }

    /// <summary>Polls a check on the replica's loop until it returns no refusal. Returns the last refusal if time runs out.</summary>
    public async Task<string?> AwaitAsync(Func<Replica, string?> refusal)
    {
        var lastRefusal = Late;
        for (var pauseMs = 1; NodeClock.Now < deadline; pauseMs = Math.Min(pauseMs + 1, LongestPauseMs))
        {
            lastRefusal = await RunAsync(replica => Task.FromResult(refusal(replica)), lastRefusal);
            if (lastRefusal is null)
            {
                break;
            }

            await Machine.Current.Delay(pauseMs);
        }

        return lastRefusal;
    }

    /// <summary>
    /// Takes the replica's state if a condition holds. Returns null if it does not, if time runs out, or while the shard runs in mode
    /// quorum or async (a register epoch).
    /// </summary>
    public Task<OpenImage?> TakeAsync(RecordWriter records, Func<Replica, bool> condition) => RunAsync(
        async replica =>
            condition(replica) && replica.Backups.TakeBackup() is { } image ? new OpenImage(image, await records.OpenAsync(image)) : null,
        otherwise: null);

    /// <summary>Takes the records from the log, which lack recent writes in the modes quorum and async. Null if time runs out.</summary>
    public Task<OpenRecords?> OpenRecordsAsync(RecordWriter records, CancellationToken cancellation) => RunAsync(
        async replica => replica.Cache?.TakeCheckpoint() is { } changes
            ? new OpenRecords(changes.Records, replica.Ownership.Slots.Slots, await records.OpenAsync(changes))
            : null,
        otherwise: null,
        cancellation);

    // Begins the work on the replica's loop, between two log entries. Returns the value "otherwise" if the work has not ended by the
    // deadline. A result that comes later is disposed of, because nobody takes it.
    private async Task<T> RunAsync<T>(Func<Replica, Task<T>> work, T otherwise, CancellationToken cancellation = default)
    {
        var done = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
        if (local.PostBetweenEntries(replica => _ = CompleteAsync(work(replica))))
        {
            // If the loop ends meanwhile, the task never completes, so the wait has a limit.
            await ((Task)done.Task).Within(TimeSpan.FromMilliseconds(Math.Max(1, deadline.MsSince(NodeClock.Now))), cancellation).Quietly();
        }

        done.TrySetResult(otherwise);
        return await done.Task;

        async Task CompleteAsync(Task<T> working)
        {
            var result = await working;
            if (!done.TrySetResult(result))
            {
                (result as IDisposable)?.Dispose();
            }
        }
    }
}
