using System.Buffers;
using Flotilla.Raft;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Image;

/// <summary>Streams a snapshot to a follower, one block of the image per chunk. For one thread at a time; calls may block.</summary>
/// <param name="snapshot">The metadata of the stream.</param>
/// <param name="image">The content of the stream. The host must make the records readable first.</param>
/// <param name="chunkBytes">No more records are added to a chunk once it has this length.</param>
public sealed class ImageStream(SnapshotMeta snapshot, StateImage image, int chunkBytes)
{
    private ImageWriter? _blocks;

    /// <summary>The stream as it is announced to the follower.</summary>
    public SnapshotMeta Snapshot => snapshot;

    /// <summary>The state that is sent.</summary>
    public StateImage Image => image;

    /// <summary>Encodes the next chunk in a buffer, and returns a copy. It is empty after the last chunk.</summary>
    public byte[] Read(ArrayBufferWriter<byte> buffer)
    {
        ArgumentNullException.ThrowIfNull(buffer);
        buffer.ResetWrittenCount();
        _blocks ??= new ImageWriter(image) { RecordBlockBytes = chunkBytes };
        return _blocks.TryWrite(buffer) ? buffer.WrittenSpan.ToArray() : [];
    }
}
