using System.Buffers;
using System.Buffers.Binary;
using Flotilla.Topology;
using Flotilla.Wire.Log;

namespace Flotilla.Wire.Backups;

/// <summary>A backup is damaged, cut short, or no backup at all. None of its data may be used.</summary>
public sealed class BackupDamagedException(string what, long offset) : Exception($"{what} (byte {offset})")
{
    /// <summary>What is wrong.</summary>
    public string What { get; } = what;

    /// <summary>Where the wrong frame begins in the file or stream.</summary>
    public long Offset { get; } = offset;

    /// <summary>The damaged file and its length, if known. An incremental backup has several.</summary>
    public (string Path, long Bytes)? File { get; init; }
}

/// <summary>A frame with a correct checksum.</summary>
/// <param name="Kind">The kind of the content.</param>
/// <param name="Offset">Where the frame begins.</param>
/// <param name="Content">Valid until the next frame is read.</param>
public readonly record struct BackupFrame(BackupFrameKind Kind, long Offset, ReadOnlyMemory<byte> Content)
{
    /// <summary>Throws <see cref="BackupDamagedException"/> for this frame unless the condition holds.</summary>
    public void Require(bool condition, string what)
    {
        if (!condition)
        {
            throw new BackupDamagedException(what, Offset);
        }
    }
}

/// <summary>
/// Writes frames: <c>kind:u8 length:u32 content checksum:u32</c>, little-endian. The checksum is the CRC32C of everything before
/// it in the file, except for other checksums. So the reader also notices a frame that is missing, duplicated or in the wrong
/// place. Not thread-safe.
/// </summary>
/// <param name="checksum">The checksum of the bytes before the first frame: 0, or that of the magic.</param>
public sealed class BackupFrameWriter(uint checksum = 0)
{
    /// <summary>The checksum so far.</summary>
    public uint Checksum { get; set; } = checksum;

    /// <summary>Writes a frame.</summary>
    public void Write(IBufferWriter<byte> to, BackupFrameKind kind, ReadOnlySpan<byte> content)
    {
        ArgumentNullException.ThrowIfNull(to);
        if (content.Length > BackupFormat.MaxContentBytes)
        {
            throw new ArgumentException(
                $"A content of {content.Length} bytes is over the limit of {BackupFormat.MaxContentBytes}.", nameof(content));
        }

        var span = to.GetSpan(content.Length + BackupFormat.FrameOverheadBytes);
        span[0] = (byte)kind;
        BinaryPrimitives.WriteUInt32LittleEndian(span[1..], (uint)content.Length);
        content.CopyTo(span[BackupFrameReader.HeadBytes..]);
        var checksumAt = BackupFrameReader.HeadBytes + content.Length;
        Checksum = Crc32C.Compute(Checksum, span[..checksumAt]);
        BinaryPrimitives.WriteUInt32LittleEndian(span[checksumAt..], Checksum);
        to.Advance(checksumAt + sizeof(uint));
    }
}

/// <summary>
/// Reads what <see cref="BackupFrameWriter"/> wrote. A wrong length never makes it allocate more than one frame may have. Not
/// thread-safe.
/// </summary>
/// <param name="from">A stream that stands at the beginning of a frame.</param>
/// <param name="checksum">The checksum of the bytes before that frame.</param>
/// <param name="offset">The position of <paramref name="from"/> in the file.</param>
public sealed class BackupFrameReader(Stream from, uint checksum = 0, long offset = 0)
{
    /// <summary>The bytes of a frame before its content: the kind and the length.</summary>
    internal const int HeadBytes = 1 + sizeof(uint);
    private readonly byte[] _buffer = new byte[BackupFormat.MaxContentBytes + BackupFormat.FrameOverheadBytes];
    private uint _checksum = checksum;

    /// <summary>Where the next frame begins.</summary>
    public long Offset { get; private set; } = offset;

    /// <summary>The next frame, or null at the end of the stream.</summary>
    /// <exception cref="BackupDamagedException">The next bytes are no frame, not the expected one, or cut short.</exception>
    public async ValueTask<BackupFrame?> ReadAsync(CancellationToken cancel)
    {
        var headBytesRead = await from.ReadAtLeastAsync(_buffer.AsMemory(0, HeadBytes), HeadBytes, throwOnEndOfStream: false, cancel);
        if (headBytesRead == 0)
        {
            return null;
        }

        Require(headBytesRead == HeadBytes, "it is truncated");
        var length = BinaryPrimitives.ReadUInt32LittleEndian(_buffer.AsSpan(1));
        Require(length <= BackupFormat.MaxContentBytes, "it is damaged here: there is no frame of such a length");
        var contentAndChecksumBytes = (int)length + sizeof(uint);
        var bytesRead = await from.ReadAtLeastAsync(
            _buffer.AsMemory(HeadBytes, contentAndChecksumBytes), contentAndChecksumBytes, throwOnEndOfStream: false, cancel);
        Require(bytesRead == contentAndChecksumBytes, "it is truncated");

        var checksumAt = HeadBytes + (int)length;
        _checksum = Crc32C.Compute(_checksum, _buffer.AsSpan(0, checksumAt));
        var storedChecksum = BinaryPrimitives.ReadUInt32LittleEndian(_buffer.AsSpan(checksumAt));
        Require(storedChecksum == _checksum, "it is damaged here: the checksum is wrong");
        var frame = new BackupFrame((BackupFrameKind)_buffer[0], Offset, _buffer.AsMemory(HeadBytes, (int)length));
        Offset += checksumAt + sizeof(uint);
        return frame;
    }

    private void Require(bool condition, string what)
    {
        if (!condition)
        {
            throw new BackupDamagedException(what, Offset);
        }
    }
}
