namespace Flotilla.Data.Cache;

/// <summary>
/// The memory of a record's value in a <see cref="RecordCache"/>, which a caller may edit in place. The caller must commit the edits
/// (<see cref="RecordCache.CommitEdits"/>) or undo them before anybody reads that record, changes any record, or takes a checkpoint.
/// </summary>
public readonly struct ValueBuffer
{
    private readonly byte[] _cell;
    private readonly ushort _keyBytes;
    private readonly ushort _valueAt;
    private readonly ushort _valueBytes;

    internal ValueBuffer(in RecordBuffer buffer)
    {
        _cell = buffer.Cell;
        _keyBytes = buffer.KeyBytes;
        _valueAt = buffer.ValueAt;
        _valueBytes = buffer.ValueBytes;
        Hash = buffer.Hash;
    }

    /// <summary>The record's key.</summary>
    public ReadOnlySpan<byte> Key => _cell.AsSpan(0, _keyBytes);

    /// <summary>The length of the value before the edits.</summary>
    public int StoredBytes => _valueBytes;

    /// <summary>The greatest length of the edited value. It leaves space for any version.</summary>
    public int Capacity => _cell.Length - _keyBytes - Tree.Cell.MaxHeadBytes;

    /// <summary>The bytes from the start of the value to the end of the buffer.</summary>
    public Span<byte> Span => _cell.AsSpan(_valueAt);

    internal byte[] Cell => _cell;

    internal int Hash { get; }

    /// <summary>The value, if it now has this length.</summary>
    public ReadOnlyMemory<byte> ValueOf(int length) => new(_cell, _valueAt, length);
}
