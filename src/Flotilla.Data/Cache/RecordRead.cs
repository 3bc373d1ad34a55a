using System.Runtime.CompilerServices;

namespace Flotilla.Data.Cache;

/// <summary>
/// A record or a range that a cache wants from its disk. Call <see cref="Execute"/> until it succeeds, on a thread that may block. Then
/// pass the read to <see cref="RecordCache.Fill"/>. Reads may end in any order.
/// </summary>
public sealed class RecordRead
{
    /// <summary>A longer list would be a large object, which only a full collection frees.</summary>
    private const int MaxRecords = 1024;

    private readonly long _maxBytes; // 0 for one key
    private (KeyRange Range, List<Record> Records)? _answer;

    internal RecordRead(RecordCache cache, StrongBox<ChangeLog?> unwritten, KeyRange range, long maxBytes) =>
        (Cache, Unwritten, Range, _maxBytes) = (cache, unwritten, range, maxBytes);

    /// <summary>The cache that asks.</summary>
    public RecordCache Cache { get; }

    /// <summary>The oldest changes that the disk may have lacked when this read began; null if they were given up.</summary>
    internal StrongBox<ChangeLog?> Unwritten { get; }

    internal KeyRange Range { get; }

    internal bool IsOfOneKey => _maxBytes == 0;

    /// <summary>Equal for reads that need not run both. A key does not stand for a range, or its readers could starve a scan.</summary>
    internal byte[] Name => [.. Range.From, IsOfOneKey ? (byte)0 : (byte)1];

    /// <summary>The beginning of the range, with all its records on the disk.</summary>
    internal (KeyRange Range, List<Record> Records) Answer =>
        _answer ?? throw new InvalidOperationException("A read that has not succeeded says nothing about its records.");

    /// <summary>Reads the disk. If that throws, nothing has changed.</summary>
    /// <param name="disk">The cache's records on disk, at any moment since it asked.</param>
    /// <returns>About the size of the answer.</returns>
    public long Execute(IStoredRecords disk)
    {
        ArgumentNullException.ThrowIfNull(disk);
        if (IsOfOneKey)
        {
            _answer = (Range, disk.TryGet(Range.From, out var found) ? [found] : []);
            return found.Value.Length;
        }

        var copier = new Copier(_maxBytes);
        disk.Visit(Range.From, Range.To, ref copier);
        _answer = (copier.HasRoom ? Range : Range with { To = [.. copier.Records[^1].Key.Span, 0] }, copier.Records);
        return copier.Bytes;
    }

    /// <summary>Frees the answer, once the cache has it.</summary>
    internal void Forget() => _answer = null;

    private struct Copier(long maxBytes) : IRecordVisitor
    {
        public long Bytes { get; private set; }

        public List<Record> Records { get; } = [];

        public readonly bool HasRoom => Bytes < maxBytes && Records.Count < MaxRecords;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Records.Add(new Record(key.ToArray(), value.ToArray(), version, expiresAtMs));
            Bytes += key.Length + value.Length + RecordMemory.BytesBesideRecord;
            return HasRoom;
        }
    }
}
