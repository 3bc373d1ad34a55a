using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Raft.Snapshots;
using Flotilla.Shards.Drivers.Saving;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Streams;

/// <summary>
/// Imports the snapshots that leaders stream to this node's followers. Only a few run at a time, so that memory is bounded. All work runs
/// in order on one thread, the lane. Thread-safe.
/// </summary>
/// <remarks>
/// The size of a snapshot on disk is unknown until it is written, because the files are compressed. Therefore:
/// <list type="number">
/// <item>An import that runs alone begins even if it would not fit uncompressed. It is given up before it would fill the disk.</item>
/// <item>Imports run together only if all fit uncompressed. Otherwise they could keep taking the space that one of them needs.</item>
/// <item>After an import was given up, the next one of that shard begins only once its estimated size fits. The estimate expires, since
/// the rest of the snapshot may compress better than the part that was seen.</item>
/// </list>
/// </remarks>
internal sealed class IncomingStreams(LocalRecords records, BulkThrottle throttle, ILogger log) : IAsyncDisposable
{
    /// <summary>More than one, so that a slow or silent sender does not hold up all others.</summary>
    public const int MaxRunning = 2;

    /// <summary>How long a failure is shown as a warning.</summary>
    private const double WarningMs = 11_000;

    /// <summary>An estimate lasts this many times as long as its import took, so that hopeless imports cause little load.</summary>
    private const double EstimateLifetimeFactor = 10;

    private const double LeastEstimateLifetimeMs = 60_000;

    private readonly WorkLane _lane = new("stream-imports", records.Fail);
    private readonly List<StreamImport> _running = []; // Only for the lane.
    private readonly List<(HostedReplica Hosted, Effect.ImportChunk First)> _waiting = []; // Only for the lane.
    private readonly Dictionary<GroupId, (double SpacePerByte, Instant Until)> _estimates = []; // Only for the lane.
    private volatile Tuple<string, Instant>? _failure;

    /// <summary>For operators: why an import has failed lately, or null.</summary>
    public string? Warning => _failure is (var text, var at) && NodeClock.Now.MsSince(at) < WarningMs ? text : null;

    /// <summary>Imports a chunk. The first one of a stream waits for its turn.</summary>
    public void Import(HostedReplica hosted, Effect.ImportChunk chunk) => _lane.Add(async () =>
    {
        if (chunk.Offset == 0)
        {
            _waiting.Add((hosted, chunk));
        }
        else if (_running.Find(import => import.Hosted == hosted) is { } import)
        {
            await ImportAsync(import, chunk);
        }

        await BeginWaitingImportsAsync();
    });

    /// <summary>
    /// Ends the import of a replica, if it has one. An import writes into a new record store, which is deleted unless the replica has
    /// installed it. Call it on the replica's loop.
    /// </summary>
    public void End(HostedReplica hosted)
    {
        var storeInUse = hosted.Replica.Cache;
        _lane.Add(() =>
        {
            _waiting.RemoveAll(waiting => waiting.Hosted == hosted);
            if (_running.Find(import => import.Hosted == hosted) is { } import)
            {
                End(import, isInstalled: import.Store == storeInUse);
            }

            return BeginWaitingImportsAsync();
        });
    }

    /// <summary>Ends the thread. The next start deletes unfinished imports.</summary>
    public ValueTask DisposeAsync() => _lane.DisposeAsync();

    /// <summary>Begins the waiting imports in order, as far as the limit on running ones allows.</summary>
    private async Task BeginWaitingImportsAsync()
    {
        while (_running.Count < MaxRunning && _waiting.Count > 0)
        {
            var (hosted, firstChunk) = _waiting[0];
            try
            {
                if (MustWaitForSpace(firstChunk.Snapshot))
                {
                    return;
                }

                records.RequireSpace(EstimatedSpaceFor(hosted, firstChunk.Snapshot));
            }
            catch (IOException e)
            {
                _waiting.RemoveAt(0);
                records.Writer.Tidy(); // The store of an import from before the last start may be occupying the space.
                Refuse(hosted, firstChunk.Stream, e);
                continue;
            }

            _waiting.RemoveAt(0);
            _running.Add(new StreamImport(hosted, firstChunk.Snapshot, records, _lane));
            await ImportAsync(_running[^1], firstChunk);
        }
    }

    private bool MustWaitForSpace(SnapshotMeta snapshot) =>
        _running.Count > 0 && !records.Space.HasSpaceFor(snapshot.Bytes + _running.Sum(static running => running.MissingBytes));

    /// <summary>The disk space that a snapshot needs according to the last failed import of its shard; 0 if that is not known.</summary>
    private long EstimatedSpaceFor(HostedReplica hosted, SnapshotMeta snapshot) =>
        _estimates.TryGetValue(hosted.Genesis.Group, out var estimate) && NodeClock.Now < estimate.Until
            ? (long)(snapshot.Bytes * estimate.SpacePerByte)
            : 0;

    private void KeepEstimateOf(StreamImport failed)
    {
        if (failed.SpacePerByte is { } spacePerByte)
        {
            var lifetimeMs = Math.Max(LeastEstimateLifetimeMs, EstimateLifetimeFactor * NodeClock.Now.MsSince(failed.BeganAt));
            _estimates[failed.Hosted.Genesis.Group] = (spacePerByte, NodeClock.Now.PlusMs(lifetimeMs));
        }
    }

    private async Task ImportAsync(StreamImport import, Effect.ImportChunk chunk)
    {
        var hosted = import.Hosted;
        hosted.Progress.SnapshotImport.Continue();
        try
        {
            var loaded = await import.AddAsync(chunk);
            hosted.Tell((replica, _) => replica.Raft.StreamReceiver.Stored(chunk.Stream, chunk.Offset + chunk.Data.Length));
            if (loaded is not null)
            {
                var state = new ReceivedState(chunk.Stream, loaded.Meta, loaded.Machine, loaded.Configuration);
                hosted.Tell((replica, _) => replica.Saves.Receive(state));
            }

            // All imports share the thread, so a pause would also delay an urgent one.
            if (!_running.Exists(static running => running.IsUrgent))
            {
                await throttle.PayAsync(chunk.Data.Length, _lane.PauseAsync);
            }
        }
        catch (IOException e)
        {
            KeepEstimateOf(import);
            End(import, isInstalled: false);
            Refuse(hosted, chunk.Stream, e);
        }
    }

    private void End(StreamImport import, bool isInstalled)
    {
        _running.Remove(import);
        if (isInstalled)
        {
            _failure = null;
            _estimates.Remove(import.Hosted.Genesis.Group);
            import.Hosted.Progress.SnapshotImport.End();
            log.SnapshotReceived(import.Hosted.Genesis.Shard, import.Snapshot.Index.Value, import.Snapshot.Bytes);
        }
        else
        {
            records.Abandon(import.Store);
        }
    }

    private void Refuse(HostedReplica hosted, StreamId stream, IOException cause)
    {
        hosted.Progress.SnapshotImport.Fail(cause);
        log.SnapshotNotStored(hosted.Genesis.Shard, cause.Message);
        _failure = new($"a replica of shard {hosted.Genesis.Shard} lags, since it can't store a snapshot: {cause.Message}", NodeClock.Now);
        hosted.Tell((replica, _) => replica.Raft.StreamReceiver.Failed(stream));
    }
}
