using Flotilla.Machines.Disk;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>
/// Reads the batches of one segment of the write-ahead log during recovery. Not thread-safe.
/// <para>When a batch is invalid, recovery must tell a torn write from corruption. So the reader can search the rest of the file for a
/// <i>witness</i>: a later batch whose header proves that the invalid batch had been synced. A segment's <i>generation</i> is a random
/// number that all its batch headers repeat.</para>
/// </summary>
internal sealed class SegmentReader : IDisposable
{
    private const int WindowBytes = 1 << 20;

    private readonly RecordWindow _window;
    private IDiskFile _file;

    internal SegmentReader(IDiskFile file)
    {
        _file = file;
        _window = new RecordWindow(file, WindowBytes);
    }

    /// <summary>Switches to another file.</summary>
    public void Use(IDiskFile file)
    {
        _file = file;
        _window.Use(file);
    }

    /// <summary>
    /// Reads the batch at <paramref name="offset"/>, if it is complete, has this generation, and continues
    /// <paramref name="previous"/>. Its records are valid until the next call.
    /// </summary>
    public bool TryReadBatch(long offset, ulong generation, uint previous, out BatchHeader header, out ReadOnlySpan<byte> records)
    {
        records = default;
        if (!BatchHeader.TryRead(_window.Read(offset, BatchHeader.Bytes), out header))
        {
            return false;
        }

        var continuesChain = header.Generation == generation && header.Previous == previous;
        if (!continuesChain || !IsPossibleAt(offset, header))
        {
            return false;
        }

        var batch = _window.Read(offset, (int)header.BatchBytes);
        if (batch.Length < header.BatchBytes)
        {
            return false;
        }

        records = batch[BatchHeader.Bytes..];
        return header.ComputeChecksum(records, verify: true) == header.Checksum;
    }

    /// <summary>
    /// Searches after <paramref name="end"/> for the header of a batch of this generation that names a higher durable offset. If
    /// there is one, the batch at <paramref name="end"/> is damaged. Otherwise it was written incompletely.
    /// </summary>
    /// <param name="end">The offset of the first invalid batch.</param>
    /// <param name="generation">The segment's generation.</param>
    /// <param name="witness">The offset of the batch that was found.</param>
    /// <param name="durable">The durable offset that it names.</param>
    /// <param name="clean">True if there are only zeros after <paramref name="end"/>.</param>
    public bool TryFindWitness(long end, ulong generation, out long witness, out ulong durable, out bool clean)
    {
        clean = true;

        // Batch boundaries are unknown after an invalid batch. So search for the generation's bytes, and try to read a batch header
        // around each hit. A window is not searched while only zeros have been seen.
        Span<byte> pattern = stackalloc byte[sizeof(ulong)];
        System.Buffers.Binary.BinaryPrimitives.WriteUInt64LittleEndian(pattern, generation);
        var windowStart = end;
        while (windowStart < _file.Length)
        {
            var window = _window.Read(windowStart, WindowBytes);
            clean = clean && window.IndexOfAnyExcept((byte)0) < 0;
            var searchFrom = 0;
            while (!clean && searchFrom < window.Length)
            {
                var distance = window[searchFrom..].IndexOf(pattern);
                if (distance < 0)
                {
                    break;
                }

                var patternStart = searchFrom + distance;
                var headerStart = patternStart - BatchHeader.GenerationOffset;
                if (headerStart >= 0 && BatchHeader.TryRead(window[headerStart..], out var header) && header.Durable > (ulong)end)
                {
                    witness = windowStart + headerStart;
                    durable = header.Durable;
                    return true;
                }

                searchFrom = patternStart + 1;
            }

            if (window.Length < WindowBytes)
            {
                break;
            }

            // The windows overlap by the size of a header, so that no header is missed.
            windowStart += WindowBytes - BatchHeader.Bytes;
        }

        witness = 0;
        durable = 0;
        return false;
    }

    /// <inheritdoc/>
    public void Dispose() => _window.Dispose();

    // A batch can call only the bytes before itself durable, and must fit into the file and into an array.
    private bool IsPossibleAt(long offset, in BatchHeader header) =>
        header.Durable <= (ulong)offset && header.BatchBytes <= _file.Length - offset && header.BatchBytes <= Array.MaxLength;
}
