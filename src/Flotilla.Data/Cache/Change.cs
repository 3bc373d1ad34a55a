using System.Runtime.CompilerServices;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>A put or a removal of a record. Its memory never changes.</summary>
public readonly struct Change
{
    private readonly byte[] _page;
    private readonly StrongBox<ReadOnlyMemory<byte>>? _outside;
    private readonly int _at; // of its cell
    private readonly ushort _keyBytes;

    /// <summary>Writes a change into a page.</summary>
    internal Change(byte[] page, int at, in Cell.Draft draft, bool isRemoval)
    {
        draft.WriteTo(page.AsSpan(at));
        (_page, _at, _keyBytes, IsRemoval) = (page, at, (ushort)draft.Key.Length, isRemoval);
        _outside = draft.IsOutside ? new(draft.Outside()) : null;
    }

    /// <summary>The key.</summary>
    public ReadOnlySpan<byte> Key => _page.AsSpan(_at, _keyBytes);

    /// <summary>Whether the record is gone.</summary>
    public bool IsRemoval { get; }

    /// <summary>The record of a put.</summary>
    public Record Record
    {
        get
        {
            var cell = Cell.Read(_page.AsSpan(_at), _keyBytes);
            var value = _outside?.Value ?? _page.AsMemory(_at + cell.ValueStart, cell.ValueLength);
            return new Record(_page.AsMemory(_at, _keyBytes), value, cell.Version, cell.ExpiresAtMs);
        }
    }

    /// <summary>See <see cref="DropValue"/>.</summary>
    internal bool IsDropped => _outside is { Value.IsEmpty: true };

    /// <summary>A later change of the same log replaces this one, so nobody will read it. Returns the bytes that this frees.</summary>
    internal int DropValue()
    {
        (var bytes, _outside!.Value) = (_outside.Value.Length, default);
        return bytes;
    }

    /// <summary>Makes the same change in a tree. A value outside of the page is shared.</summary>
    internal void ApplyTo(BTree tree)
    {
        if (IsRemoval)
        {
            tree.Remove(Key);
        }
        else if (_outside is null)
        {
            tree.Put(Record);
        }
        else
        {
            tree.PutOutside(Record);
        }
    }
}
