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
internal sealed class IncomingStreams(LocalRecords records, BulkThrottle throttle, ILogger log) : IAsyncDisposable
{
    /// <summary>More than one, so that a slow or silent sender does not hold up all others.</summary>
    public const int MaxRunning = 2;

    /// <summary>How long a failure is shown as a warning.</summary>
    private const double WarningMs = 11_000;

    private readonly WorkLane _lane = new("stream-imports", records.Fail);
    private readonly List<StreamImport> _running = []; // Only for the lane.
    private readonly List<(HostedReplica Hosted, Effect.ImportChunk First)> _waiting = []; // Only for the lane.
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
            _waiting.RemoveAt(0);
            try
            {
                // An import begins only if the disk has space to finish it and all running ones.
                records.RequireSpace(firstChunk.Snapshot.Bytes + _running.Sum(static running => running.MissingBytes));
            }
            catch (IOException e)
            {
                records.Writer.Tidy(); // The store of an import from before the last start may be occupying the space.
                Refuse(hosted, firstChunk.Stream, e);
                continue;
            }

            _running.Add(new StreamImport(hosted, firstChunk.Snapshot, records, _lane));
            await ImportAsync(_running[^1], firstChunk);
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
            import.Hosted.Progress.SnapshotImport.End();
            log.SnapshotReceived(import.Hosted.Genesis.Shard, import.Snapshot.Index.Value, import.Snapshot.Bytes);
        }
        else
        {
            records.Writer.Abandon(import.Store);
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
