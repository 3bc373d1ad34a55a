namespace Flotilla.Data;

/// <summary>Helper methods for any record store.</summary>
public static class RecordStoreExtensions
{
    /// <summary>Puts a record that a store has handed out. A long value is shared, since it never changes.</summary>
    public static void Put(this IRecordStore store, in Record record)
    {
        ArgumentNullException.ThrowIfNull(store);
        if (record.Value.Length < Record.LongBytes)
        {
            store.Put(record.Key.Span, record.Value.Span, record.Version, record.ExpiresAtMs);
        }
        else
        {
            store.PutKept(record.Key.Span, record.Value, record.Version, record.ExpiresAtMs);
        }
    }

    /// <summary>Implements <see cref="IRecordStore.TryGetValue"/> by finding the whole record.</summary>
    internal static bool TryGetValueOfRecord(this IRecordView view, ReadOnlySpan<byte> key, out ReadOnlyMemory<byte> value)
    {
        var exists = view.TryGet(key, out var record);
        value = record.Value;
        return exists;
    }
}
