using Flotilla.Data;
using Flotilla.Primitives;

namespace Flotilla.Redis;

/// <summary>The fields of a hash in their order, with an index, for many changes at once.</summary>
internal sealed class FieldList
{
    private readonly List<HashField?> _fields; // null for a removed one
    private readonly Dictionary<ReadOnlyMemory<byte>, int> _indexes;

    /// <summary>Creates the list. If several fields have the same name, the last one wins.</summary>
    public FieldList(IEnumerable<HashField> fields, int expected = 0)
    {
        (_fields, _indexes) = (new(expected), new(expected, SameBytes.Instance));
        foreach (var (name, value) in fields)
        {
            Set(name, value);
        }
    }

    public int Count => _indexes.Count;

    /// <summary>The bytes of all fields, encoded.</summary>
    public long Bytes { get; private set; }

    public IEnumerable<HashField> Fields => _fields.Where(static entry => entry is not null).Select(static entry => entry!.Value);

    public ReadOnlyMemory<byte>? Find(ReadOnlyMemory<byte> name) =>
        _indexes.TryGetValue(name, out var index) ? _fields[index]?.Value : null;

    /// <summary>Changes or adds a field. True if it was added.</summary>
    public bool Set(ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value)
    {
        var changed = new HashField(name, value);
        Bytes += SizeOf(in changed);
        if (_indexes.TryAdd(name, _fields.Count))
        {
            _fields.Add(changed);
            return true;
        }

        var index = _indexes[name];
        Bytes -= SizeOf(_fields[index]!.Value);
        _fields[index] = changed;
        return false;
    }

    /// <summary>Removes a field. False if there is none.</summary>
    public bool Remove(ReadOnlyMemory<byte> name)
    {
        if (!_indexes.Remove(name, out var index))
        {
            return false;
        }

        Bytes -= SizeOf(_fields[index]!.Value);
        _fields[index] = null;
        return true;
    }

    private static long SizeOf(in HashField field) => Encoded.BytesSize(field.Name.Length) + Encoded.BytesSize(field.Value.Length);
}
