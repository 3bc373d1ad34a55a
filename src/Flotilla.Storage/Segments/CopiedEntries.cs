using System.Buffers;
using Flotilla.Raft;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>
/// A copy of one group's log entries in a new file, made so that the old segments that hold them can be recycled. The copy is written
/// in small steps in the background, and the file then becomes the next segment (<see cref="SegmentChain.Begin"/>).
/// <para>The entries are written at their final offsets, as the records of the segment's second batch. Space is left before them for
/// the segment's header, its first batch, and the header of the second batch. The copy counts as part of the log only once that last
/// header is written.</para>
/// </summary>
internal sealed class CopiedEntries
{
    private readonly BatchWriter _batch = new();
    private readonly ArrayBufferWriter<byte> _recordHeads = new();
    private readonly List<PendingChange> _changes = [];
    private long _end; // The offset in the file after the last copied record.

    /// <summary>An empty copy.</summary>
    /// <param name="log">The index of the group whose entries are copied.</param>
    /// <param name="file">The file, which contains zeros up to <paramref name="begin"/>.</param>
    /// <param name="begin">The offset of the second batch.</param>
    internal CopiedEntries(GroupLog log, SegmentFile file, int begin)
    {
        Log = log;
        File = file;
        Begin = begin;
        _end = begin + BatchHeader.Bytes;
    }

    /// <summary>The index of the group whose entries are copied.</summary>
    public GroupLog Log { get; }

    /// <summary>The file that holds the copy.</summary>
    public SegmentFile File { get; }

    /// <summary>The offset in the file of the batch with the copied entries.</summary>
    public int Begin { get; }

    /// <summary>The size of that batch in bytes.</summary>
    public long BatchBytes => _end - Begin;

    /// <summary>The position of each record in the batch, for <see cref="GroupIndex.Publish"/>.</summary>
    public List<PendingChange> Changes => _changes;

    /// <summary>Copies the entries that follow the previous ones, and makes them durable.</summary>
    public void Add(List<Entry> entries)
    {
        _batch.Clear();
        for (var done = 0; done < entries.Count;)
        {
            var count = _batch.AddEntries(Log.Id, entries, done, out var offset);

            // Both BatchBytes and the offset include a batch header, but the copy has only one.
            var offsetInCopy = (int)BatchBytes + offset - BatchHeader.Bytes;
            _changes.Add(new PendingChange(
                PendingKind.Entries,
                Log,
                entries[done].Index,
                entries[done].Term,
                count,
                offsetInCopy,
                _batch.Length - offset));
            done += count;
        }

        // Only the records are written now. The batch header depends on the segment, so Head computes it later from the record heads.
        var batchWithDummyHeader = _batch.Complete(BatchKind.Data, 0, 0, 0, out _);
        var records = batchWithDummyHeader[BatchHeader.Bytes..];
        File.Handle.Write(_end, records);
        File.Handle.Sync();
        _end += records.Length;
        while (RecordHead.TryTake(ref records, out var record))
        {
            _recordHeads.Write(record[..RecordHead.Bytes]);
        }
    }

    /// <summary>Completes the copy, and reserves space after it for the seal: the batch that will end the segment.</summary>
    public void Complete()
    {
        File.Handle.Write(_end, new byte[SegmentChain.SealBytes]);
        File.Handle.Sync();
    }

    /// <summary>Computes the header of the batch with the copied entries.</summary>
    /// <param name="generation">The segment's generation.</param>
    /// <param name="previous">The checksum of the segment's first batch.</param>
    public BatchHeader Head(ulong generation, uint previous)
    {
        var head = new BatchHeader(BatchKind.Data, (uint)_changes.Count, generation, (ulong)Begin, (uint)BatchBytes, previous, 0);
        return head with { Checksum = head.ComputeChecksum(_recordHeads.WrittenSpan) };
    }
}
