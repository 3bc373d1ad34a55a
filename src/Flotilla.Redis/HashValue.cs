using System.Runtime.CompilerServices;
using Flotilla.Primitives;

namespace Flotilla.Redis;

/// <summary>A field of a hash with its value.</summary>
public readonly record struct HashField(ReadOnlyMemory<byte> Name, ReadOnlyMemory<byte> Value);

/// <summary>The value of a record that is a hash: fields in the order in which they were added.</summary>
/// <remarks>
/// <code>
/// hash   = mark:16 × u8 (RecordTypes)   type:u8 = 1   fields:varint (1 or more)   fields × (name:bytes  value:bytes)
/// </code>
/// <para>Names are distinct, and nothing follows the last field.</para>
/// <para>The first few searches and changes work directly on the encoded bytes, which is fast for one field and slow for many. After that,
/// the fields are decoded into a <see cref="FieldList"/>, which has an index, and all further operations use that list.</para>
/// </remarks>
public sealed class HashValue
{
    private const int MaxSearchesWithoutIndex = 4;
    private const int MaxBytesWithoutIndex = 256;
    private const int SearchedNameBytes = 32;

    private ReadOnlyMemory<byte> _bytes; // All fields, encoded. Not used once _list is set.
    private byte[]? _changedValue; // The whole record value after a change in the encoded form. _bytes is then a slice of it.
    private FieldList? _list;
    private int _count;
    private int _searches;

    private HashValue(ReadOnlyMemory<byte> bytes, int count) => (_bytes, _count) = (bytes, count);

    /// <summary>The number of fields.</summary>
    public int Count => _list?.Count ?? _count;

    /// <summary>The fields in their order.</summary>
    public IEnumerable<HashField> Fields => _list?.Fields ?? EncodedFields();

    /// <summary>The length of <see cref="Encode()"/>.</summary>
    internal long EncodedBytes => HeadBytes(Count) + (_list?.Bytes ?? _bytes.Length);

    /// <summary>Reads the value of a record. Its fields are slices of it. Null if it is no hash.</summary>
    public static HashValue? Read(ReadOnlyMemory<byte> value)
    {
        if (ReadHead(value) is not { } hash)
        {
            return null;
        }

        var bytes = hash._bytes.Span;
        var end = 0;
        for (var left = hash.Count; left > 0; left--)
        {
            if (!TryLocate(bytes, end, out var offsets))
            {
                return null;
            }

            end = offsets.End;
        }

        return end == bytes.Length ? hash : null;
    }

    /// <summary>The value of a record that is a hash with these fields, of which there must be at least one.</summary>
    public static byte[] Encode(IEnumerable<HashField> fields) => new HashValue(default, 0) { _list = new FieldList(fields) }.Encode();

    /// <summary>The value of a field; null if there is none.</summary>
    public ReadOnlyMemory<byte>? Find(ReadOnlyMemory<byte> name)
    {
        if (ListAfterFewSearches() is { } list)
        {
            return list.Find(name);
        }

        return TryFind(name.Span, out var offsets) ? _bytes[offsets.Value..offsets.End] : default(ReadOnlyMemory<byte>?);
    }

    /// <summary>Reads only the header. This is safe for a stored record, whose fields were validated when it was written.</summary>
    internal static HashValue? ReadHead(ReadOnlyMemory<byte> value)
    {
        var at = RecordTypes.Mark.Length + 1;
        var mayBeOneValue = RecordTypes.Of(value.Span) == RecordType.Hash && !RecordTypes.HasExpiringFields(value.Span);
        return mayBeOneValue && TryLength(value.Span, ref at, out var count) && count > 0 ? new HashValue(value[at..], count) : null;
    }

    /// <summary>A hash without fields, which no record may have.</summary>
    internal static HashValue Empty() => new(default, 0);

    /// <summary>Whether a value is sound: a string, or a hash whose names are distinct.</summary>
    internal static bool IsSound(ReadOnlyMemory<byte> value) =>
        RecordTypes.Of(value.Span) == RecordType.String || (Read(value) is { } hash && new FieldList(hash.Fields).Count == hash.Count);

    /// <summary>Changes or adds a field. True if it was added.</summary>
    internal bool Set(ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value)
    {
        if (ListAfterFewSearches() is { } list)
        {
            return list.Set(name, value);
        }

        var exists = TryFind(name.Span, out var offsets);
        var at = exists ? offsets.Start : _bytes.Length;
        var encodedField = new byte[checked(Encoded.BytesSize(name.Length) + Encoded.BytesSize(value.Length))];
        var valueAt = Encoded.WriteBytes(encodedField, 0, name.Span);
        Encoded.WriteBytes(encodedField, valueAt, value.Span);
        _count += exists ? 0 : 1;
        Replace(at, exists ? offsets.End : at, encodedField);
        return !exists;
    }

    /// <summary>Removes a field. False if there is none.</summary>
    internal bool Remove(ReadOnlyMemory<byte> name)
    {
        if (ListAfterFewSearches() is { } list)
        {
            return list.Remove(name);
        }

        var exists = TryFind(name.Span, out var offsets);
        if (exists)
        {
            _count--;
            Replace(offsets.Start, offsets.End, []);
        }

        return exists;
    }

    /// <summary>The value for a record.</summary>
    internal byte[] Encode()
    {
        if (_list is null && _changedValue is not null)
        {
            return _changedValue;
        }

        var value = Allocate(EncodedBytes, out var at);
        if (_list is null)
        {
            _bytes.CopyTo(value.AsMemory(at));
            return value;
        }

        foreach (var (name, content) in _list.Fields)
        {
            at = Encoded.WriteBytes(value, at, name.Span);
            at = Encoded.WriteBytes(value, at, content.Span);
        }

        return value;
    }

    private static int HeadBytes(int count) => RecordTypes.Mark.Length + 1 + Encoded.VarintSize((uint)count);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static bool TryLocate(ReadOnlySpan<byte> bytes, int start, out FieldOffsets offsets)
    {
        offsets = default;
        var name = start;
        if (!TryLength(bytes, ref name, out var nameBytes))
        {
            return false;
        }

        var value = name + nameBytes;
        if (!TryLength(bytes, ref value, out var valueBytes))
        {
            return false;
        }

        offsets = new FieldOffsets(start, name, nameBytes, value, value + valueBytes);
        return true;
    }

    /// <summary>
    /// Reads a varint, and moves <c>at</c> past it. False if it is malformed, or exceeds the number of bytes that follow.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static bool TryLength(ReadOnlySpan<byte> bytes, ref int at, out int length)
    {
        length = 0;
        for (var shift = 0; shift < 28 && at < bytes.Length; shift += 7)
        {
            var next = bytes[at++];
            length |= (next & 0x7F) << shift;
            if (next < 0x80)
            {
                return length <= bytes.Length - at;
            }
        }

        return false;
    }

    private IEnumerable<HashField> EncodedFields()
    {
        for (var at = 0; TryLocate(_bytes.Span, at, out var offsets); at = offsets.End)
        {
            yield return new HashField(_bytes.Slice(offsets.Name, offsets.NameBytes), _bytes[offsets.Value..offsets.End]);
        }
    }

    /// <summary>
    /// Finds a field in the encoded bytes. It first searches the raw bytes for the end of the name, which is far faster than decoding the
    /// fields. Without a hit the field does not exist, and the fields before the first hit need no comparison.
    /// </summary>
    private bool TryFind(ReadOnlySpan<byte> name, out FieldOffsets offsets)
    {
        var bytes = _bytes.Span;
        var nameEnd = name[Math.Max(0, name.Length - SearchedNameBytes)..];
        var firstHit = bytes.IndexOf(nameEnd);
        for (var at = 0; firstHit >= 0 && TryLocate(bytes, at, out var field); at = field.End)
        {
            if (field.Value > firstHit && bytes.Slice(field.Name, field.NameBytes).SequenceEqual(name))
            {
                offsets = field;
                return true;
            }
        }

        offsets = default;
        return false;
    }

    private void Replace(int start, int end, ReadOnlySpan<byte> replacement)
    {
        _changedValue = Allocate((long)HeadBytes(Count) + _bytes.Length - (end - start) + replacement.Length, out var head);
        var fields = _changedValue.AsMemory(head);
        _bytes[..start].CopyTo(fields);
        replacement.CopyTo(fields.Span[start..]);
        _bytes[end..].CopyTo(fields[(start + replacement.Length)..]);
        _bytes = fields;
    }

    /// <summary>
    /// Allocates a value, and writes its mark, type and field count. <c>head</c> is the offset at which the fields belong.
    /// </summary>
    private byte[] Allocate(long bytes, out int head)
    {
        var value = GC.AllocateUninitializedArray<byte>(checked((int)bytes));
        RecordTypes.Mark.CopyTo(value);
        value[RecordTypes.Mark.Length] = (byte)RecordType.Hash;
        head = Encoded.WriteVarint(value, RecordTypes.Mark.Length + 1, (uint)Count);
        return value;
    }

    /// <summary>Counts a search. Returns the indexed list, which is built once enough searches justify it, or null until then.</summary>
    private FieldList? ListAfterFewSearches()
    {
        if (_list is null)
        {
            _searches++;
            if (_searches > MaxSearchesWithoutIndex && _bytes.Length > MaxBytesWithoutIndex)
            {
                _list = new FieldList(EncodedFields(), _count);
            }
        }

        return _list;
    }

    // Where a field is in the bytes. Its value ends where the field does.
    private readonly record struct FieldOffsets(int Start, int Name, int NameBytes, int Value, int End);
}
