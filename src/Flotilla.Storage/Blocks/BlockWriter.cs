using System.Buffers;
using Flotilla.Machines.Disk;

namespace Flotilla.Storage.Blocks;

/// <summary>Writes a header, blocks and a footer to a new file. Uses one buffer, whatever the file's size. Not thread-safe.</summary>
/// <remarks>
/// After an <see cref="IOException"/> (a full disk or a failed sync) this file is deleted, and everything else stays as it is.
/// Writing never continues, because bytes may be missing after a failed sync (fsyncgate).
/// </remarks>
internal sealed class BlockWriter : IDisposable
{
    // The file is synced in chunks, so that a sync of the log never waits for the whole file.
    internal const int SyncBytes = 1 << 20;

    private const int BufferBytes = 512 << 10;

    private readonly IDiskFile _file;
    private readonly Action _abandon;
    private byte[]? _buffer;
    private int _bufferedBytes;
    private long _writtenBytes;
    private long _syncedBytes;
    private ulong _blockCount;
    private uint _checksum;

    /// <summary>Starts a file.</summary>
    /// <param name="file">The empty file.</param>
    /// <param name="header">The header.</param>
    /// <param name="checksum">The checksum of the header.</param>
    /// <param name="abandon">Deletes the file. Called after an incomplete file is closed.</param>
    public BlockWriter(IDiskFile file, ReadOnlySpan<byte> header, uint checksum, Action abandon)
    {
        _file = file;
        _abandon = abandon;
        _checksum = checksum;
        _buffer = ArrayPool<byte>.Shared.Rent(BufferBytes);
        header.CopyTo(_buffer);
        _bufferedBytes = header.Length;
    }

    /// <summary>The size of the file so far, in bytes.</summary>
    public long Bytes => _writtenBytes + _bufferedBytes;

    /// <summary>
    /// Adds a block of 1 byte to <see cref="BlockFormat.MaxBlockBytes"/>. The caller may reuse the memory after the call.
    /// </summary>
    public void Append(ReadOnlySpan<byte> block)
    {
        ArgumentOutOfRangeException.ThrowIfZero(block.Length, nameof(block));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(block.Length, BlockFormat.MaxBlockBytes, nameof(block));
        var buffer = Buffer;
        try
        {
            if (_bufferedBytes + BlockFormat.BlockHeadBytes + block.Length > buffer.Length)
            {
                Flush(buffer);
            }

            _checksum = BlockFormat.WriteBlockHead(buffer.AsSpan(_bufferedBytes), block, _checksum);
            _bufferedBytes += BlockFormat.BlockHeadBytes;
            if (_bufferedBytes + block.Length <= buffer.Length)
            {
                block.CopyTo(buffer.AsSpan(_bufferedBytes));
                _bufferedBytes += block.Length;
            }
            else
            {
                Flush(buffer);
                Write(block);
            }
        }
        catch (IOException)
        {
            Abandon();
            throw;
        }

        _blockCount++;
    }

    /// <summary>Writes the footer, makes the file durable, and closes it. Returns its size in bytes.</summary>
    public long Complete()
    {
        var buffer = Buffer;
        try
        {
            if (_bufferedBytes + BlockFormat.FooterBytes > buffer.Length)
            {
                Flush(buffer);
            }

            var bytes = Bytes + BlockFormat.FooterBytes;
            BlockFormat.WriteFooter(buffer.AsSpan(_bufferedBytes), _blockCount, bytes, _checksum);
            _bufferedBytes += BlockFormat.FooterBytes;
            Flush(buffer);
            _file.Sync();
            Close();
            return bytes;
        }
        catch (IOException)
        {
            Abandon();
            throw;
        }
    }

    /// <summary>Deletes the file, unless <see cref="Complete"/> was called.</summary>
    public void Dispose()
    {
        if (_buffer is not null)
        {
            Abandon();
        }
    }

    private void Abandon()
    {
        Close();
        _abandon();
    }

    private void Close()
    {
        if (_buffer is { } buffer)
        {
            _buffer = null;
            ArrayPool<byte>.Shared.Return(buffer);
            _file.Dispose();
        }
    }

    private byte[] Buffer => _buffer ?? throw new InvalidOperationException("This file was completed, failed, or was closed.");

    private void Flush(byte[] buffer)
    {
        var bufferedBytes = _bufferedBytes;
        _bufferedBytes = 0;
        Write(buffer.AsSpan(0, bufferedBytes));
    }

    private void Write(ReadOnlySpan<byte> bytes)
    {
        _file.Write(_writtenBytes, bytes);
        _writtenBytes += bytes.Length;
        if (_writtenBytes - _syncedBytes >= SyncBytes)
        {
            _file.Sync();
            _syncedBytes = _writtenBytes;
        }
    }
}
