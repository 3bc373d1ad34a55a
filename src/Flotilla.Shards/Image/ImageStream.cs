using System.Buffers;
using Flotilla.Raft;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Image;

/// <summary>The chunks of a stream to a follower. Each is one block of an image. One thread at a time, which may block.</summary>
/// <param name="snapshot">The stream.</param>
/// <param name="image">Its content. The host must make the records readable first.</param>
/// <param name="chunkBytes">A chunk takes no further record once it is this long.</param>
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
