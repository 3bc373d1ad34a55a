using System.Buffers;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Pacing;
using Flotilla.Node.Replicas.Progress;
using Flotilla.Node.Replicas.Records;
using Flotilla.Raft;
using Flotilla.Shards.Image;
using Flotilla.Topology;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Replicas.Streams;

/// <summary>
/// Reads the snapshots that this node's leaders stream to followers. Each is read directly from a view (a read snapshot of the record
/// store), so nothing is written to the disk. All reads run in order on one thread, the lane. Thread-safe.
/// </summary>
internal sealed class OutgoingStreams(LocalRecords records, BulkThrottle throttle, ILogger log) : IAsyncDisposable
{
    private readonly WorkLane _lane = new("stream-reader", records.Fail);
    private readonly List<Source> _open = []; // Only for the lane.
    private readonly ArrayBufferWriter<byte> _buffer = new();

    /// <summary>Why a read is stalled, or null. A failed read is recorded at its replica instead.</summary>
    public Stall? Stall => _lane.Hangs ? Stall.Hangs("reading a snapshot") : null;

    /// <summary>Opens the view of a stream, and reads its first chunk. On the loop that has just begun it.</summary>
    public void Open(HostedReplica hosted, ImageStream stream)
    {
        // The record writer opens the view only after its queued checkpoints. The lane does not wait for that, so other streams go on.
        var source = new Source(hosted, stream);
        _lane.Add(() => _open.Add(source));
        records.Writer.Open(stream.Image.Changes!, view => _lane.Add(() => BeginAsync(source, view)));
    }

    /// <summary>Reads the next chunk of an open stream.</summary>
    public void Read(HostedReplica hosted, Effect.ReadStream read) =>
        _lane.Add(() => ReadAsync(_open.Single(source => source.Is(hosted, read.Id)), read.IsUrgent));

    /// <summary>Closes the view of a stream.</summary>
    public void Close(HostedReplica hosted, ulong id) => _lane.Add(() => Close(source => source.Is(hosted, id)));

    /// <summary>Closes the views of a replica that is gone.</summary>
    public void Remove(HostedReplica hosted) => _lane.Add(() => Close(source => source.Hosted == hosted));

    /// <summary>Ends the thread.</summary>
    public ValueTask DisposeAsync() => _lane.DisposeAsync();

    private Task BeginAsync(Source source, IDisposable view)
    {
        if (!_open.Contains(source))
        {
            // The stream was closed while its view was being opened.
            view.Dispose();
            return Task.CompletedTask;
        }

        source.View = view;
        return ReadAsync(source, isUrgent: false);
    }

    private async Task ReadAsync(Source source, bool isUrgent)
    {
        var hosted = source.Hosted;
        var id = source.Stream.Snapshot.Id;
        source.IsUrgent = isUrgent;
        try
        {
            var chunk = source.Stream.Read(_buffer);
            var crc = Crc32C.Compute(0, chunk);
            hosted.Tell((replica, _) => replica.Raft.StreamSender.ChunkRead(id, chunk, crc));
            var isAtEnd = chunk.Length == 0;
            if (isAtEnd)
            {
                hosted.Progress.SnapshotRead.End();
            }
            else if (!_open.Exists(static open => open.IsUrgent))
            {
                // All streams share the thread, so the pause is skipped while any of them is urgent.
                await throttle.PayAsync(chunk.Length, _lane.PauseAsync);
            }
        }
        catch (IOException e) when (e is not DamagedRecordsException)
        {
            log.StreamUnreadable(hosted.Genesis.Shard, e.Message);
            hosted.Progress.SnapshotRead.Fail(e);
            hosted.Tell((replica, clock) => replica.Raft.StreamSender.ReadFailed(id, clock.Now));
        }
    }

    private void Close(Predicate<Source> shouldClose)
    {
        foreach (var source in _open.FindAll(shouldClose))
        {
            _open.Remove(source);
            source.View?.Dispose();
        }
    }

    private sealed record Source(HostedReplica Hosted, ImageStream Stream)
    {
        public IDisposable? View { get; set; }

        public bool IsUrgent { get; set; }

        public bool Is(HostedReplica hosted, ulong id) => Hosted == hosted && Stream.Snapshot.Id == id;
    }
}
