namespace Flotilla.Data;

/// <summary>Estimates the memory that records take.</summary>
public static class RecordMemory
{
    /// <summary>
    /// The overhead of a record besides key and value: version, expiry time, its slot in the tree, and free space in pages.
    /// </summary>
    public const int BytesBesideRecord = 40;

    /// <summary>The memory of all records, from the bytes of their keys and values and their number.</summary>
    public static long Of(long bytes, long count) => bytes + (count * BytesBesideRecord);
}
