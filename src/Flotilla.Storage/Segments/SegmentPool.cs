using System.Buffers;
using Flotilla.Machines.Disk;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>
/// Supplies the write-ahead log with preallocated files for new segments, and takes old segment files back for reuse. The pool holds
/// free files, and one <i>spare</i> that is ready to become the next segment.
/// <para>To prepare a file, the pool fills it with zeros if it is new, and durably erases its header before anything else in it
/// changes. So a crash never leaves an old header with new content. Thread-safe: a background thread may prepare a file while the log
/// is written.</para>
/// </summary>
internal sealed class SegmentPool : IDisposable
{
    private const int ZeroChunkBytes = 1 << 20;

    // Zeros are synced in chunks, so that a sync of the log never waits for all of them.
    private const int ZeroSyncBytes = 1 << 20;

    // One free file is kept for the next preparation. More files would only waste space.
    private const int FreeFilesKept = 1;

    private readonly IDisk _disk;
    private readonly long _segmentBytes;
    private readonly Lock _preparationLock = new(); // Held during slow disk work, so that one file is prepared at a time.
    private readonly Lock _stateLock = new(); // Guards _free, _spare and _disposed. Never held while a file is written.
    private readonly Queue<SegmentFile> _free;
    private SegmentFile? _spare;
    private int _lastNumber; // The highest number in a file's name.
    private bool _disposed;

    internal SegmentPool(IDisk disk, long segmentBytes, IEnumerable<SegmentFile> free, int lastNumber)
    {
        _disk = disk;
        _segmentBytes = segmentBytes;
        _free = new Queue<SegmentFile>(free);
        _lastNumber = lastNumber;
    }

    /// <summary>Whether <see cref="Prepare"/> should be called.</summary>
    public bool NeedsPreparing
    {
        get
        {
            lock (_stateLock)
            {
                return !_disposed && (_spare is null || _free.Count > FreeFilesKept);
            }
        }
    }

    /// <summary>The size of a segment in bytes.</summary>
    public long SegmentBytes => _segmentBytes;

    /// <summary>The number of files in the pool, including the prepared one.</summary>
    public int Count
    {
        get
        {
            lock (_stateLock)
            {
                return _free.Count + (_spare is null ? 0 : 1);
            }
        }
    }

    /// <summary>Creates a file of this many zeros, which the caller will extend. The caller owns the file.</summary>
    public SegmentFile CreateForCopy(int bytes)
    {
        lock (_preparationLock)
        {
            return Create(bytes);
        }
    }

    /// <summary>Returns the file of a segment that is no longer needed. Never waits for a preparation.</summary>
    public void Free(SegmentFile file)
    {
        lock (_stateLock)
        {
            _free.Enqueue(file);
        }
    }

    /// <summary>
    /// The prepared file, or one that is prepared now, with at least <paramref name="bytes"/>. If this is more than a segment,
    /// the result is a new file of that size.
    /// </summary>
    public SegmentFile Take(long bytes)
    {
        if (bytes > _segmentBytes)
        {
            lock (_preparationLock)
            {
                return Create(bytes);
            }
        }

        if (TakeSpare() is { } ready)
        {
            return ready;
        }

        // There is no prepared file, or another thread is preparing it. In that case it is ready once this thread has the lock.
        lock (_preparationLock)
        {
            return TakeSpare() ?? MakeReady();
        }
    }

    /// <summary>Prepares a file if there is none, and deletes superfluous ones. Blocks until all zeros are written.</summary>
    public void Prepare()
    {
        lock (_preparationLock)
        {
            lock (_stateLock)
            {
                if (_disposed)
                {
                    return;
                }
            }

            if (!HasSpare())
            {
                var spare = MakeReady();
                lock (_stateLock)
                {
                    _spare = spare;
                }
            }

            while (TakeFree(FreeFilesKept) is { } surplus)
            {
                Delete(surplus);
            }
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        lock (_preparationLock)
        {
            lock (_stateLock)
            {
                _disposed = true;
                _spare?.Handle.Dispose();
                _spare = null;
                while (_free.TryDequeue(out var file))
                {
                    file.Handle.Dispose();
                }
            }
        }
    }

    private bool HasSpare()
    {
        lock (_stateLock)
        {
            return _spare is not null;
        }
    }

    private SegmentFile? TakeSpare()
    {
        lock (_stateLock)
        {
            var spare = _spare;
            _spare = null;
            return spare;
        }
    }

    // Takes a free file, unless that would leave fewer than "keep" of them.
    private SegmentFile? TakeFree(int keep)
    {
        lock (_stateLock)
        {
            return _free.Count > keep ? _free.Dequeue() : null;
        }
    }

    // Prepares a file for a segment: a free one if possible, or else a new one.
    private SegmentFile MakeReady()
    {
        while (TakeFree(keep: 0) is { } file)
        {
            if (file.Handle.Length > _segmentBytes)
            {
                // The file held a batch larger than a segment, or the segment size was larger before.
                Delete(file);
                continue;
            }

            WipeHeader(file);
            ExtendWithZeros(file, _segmentBytes);
            return file;
        }

        return Create(_segmentBytes);
    }

    private SegmentFile Create(long bytes)
    {
        _lastNumber++;
        var name = SegmentFile.NameOf(_lastNumber);
        var file = new SegmentFile(name, _disk.Open(name));
        ExtendWithZeros(file, bytes);
        try
        {
            _disk.SyncDirectory();
        }
        catch (IOException)
        {
            Abandon(file);
            throw;
        }

        return file;
    }

    private void WipeHeader(SegmentFile file)
    {
        Span<byte> zeros = stackalloc byte[SegmentHeader.Bytes];
        zeros.Clear();
        try
        {
            file.Handle.Write(0, zeros);
            file.Handle.Sync();
        }
        catch (IOException)
        {
            Abandon(file);
            throw;
        }
    }

    private void ExtendWithZeros(SegmentFile file, long bytes)
    {
        var from = file.Handle.Length;
        if (from >= bytes)
        {
            return;
        }

        var zeros = ArrayPool<byte>.Shared.Rent((int)Math.Min(ZeroChunkBytes, bytes));
        zeros.AsSpan().Clear();
        try
        {
            file.Handle.Preallocate(bytes);
            while (from < bytes)
            {
                var count = (int)Math.Min(zeros.Length, bytes - from);
                file.Handle.Write(from, zeros.AsSpan(0, count));
                from += count;
                if (from % ZeroSyncBytes == 0 || from == bytes)
                {
                    file.Handle.Sync();
                }
            }
        }
        catch (IOException)
        {
            Abandon(file);
            throw;
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(zeros);
        }
    }

    /// <summary>
    /// Deletes a file after a failed write or sync. Its content is unknown, so it is never used again, and on a full disk the
    /// space is needed. A crash may restore it, which is harmless: it contains zeros, or is no segment.
    /// </summary>
    public void Abandon(SegmentFile file)
    {
        try
        {
            Delete(file);
        }
        catch (IOException)
        {
            // The original failure is reported instead.
        }
    }

    private void Delete(SegmentFile file)
    {
        file.Handle.Dispose();
        _disk.Delete(file.Name);
    }
}
