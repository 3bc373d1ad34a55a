using Flotilla.Data;

namespace Flotilla.Redis;

/// <summary>
/// Looks up the records that a multi-key read has returned. A few records are searched linearly, and more get a dictionary.
/// </summary>
public readonly struct RecordsByKey(IReadOnlyList<Record> records)
{
    private const int FewRecords = 8;

    // A key that was asked for twice is there twice, with the same record.
    private readonly Dictionary<ReadOnlyMemory<byte>, Record>? _byKey = records.Count <= FewRecords ? null
        : records.DistinctBy(static record => record.Key, SameBytes.Instance).ToDictionary(static record => record.Key, SameBytes.Instance);

    /// <summary>Finds the record of a key; false if it is missing.</summary>
    public bool TryFind(ReadOnlyMemory<byte> key, out Record record)
    {
        if (_byKey is not null)
        {
            return _byKey.TryGetValue(key, out record);
        }

        for (var i = 0; i < records.Count; i++)
        {
            record = records[i];
            if (record.Key.Span.SequenceEqual(key.Span))
            {
                return true;
            }
        }

        record = default;
        return false;
    }
}
