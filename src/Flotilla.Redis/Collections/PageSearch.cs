using System.Buffers.Binary;
using System.Runtime.CompilerServices;

namespace Flotilla.Redis.Collections;

/// <summary>
/// Searches an encoded <see cref="Page"/> for a key, from left to right. Most cells are passed by their <em>head</em> alone: the eight
/// bytes at which their key begins, read as one number.
/// </summary>
internal static class PageSearch
{
    /// <summary>The bytes of the two lengths at the start of a cell, if both are below 128.</summary>
    private const int ShortLengthsBytes = 2;

    /// <summary>Finds the element of a key, or the gap where it belongs. Adds the number of preceding elements to the rank.</summary>
    public static Cell FindInLeaf(ReadOnlySpan<byte> page, ReadOnlySpan<byte> key, ref long rank)
    {
        var head = HeadOf(key);
        var passed = 0;
        var at = 0;
        for (; at < page.Length; passed++)
        {
            if (IsCertainlyLower(page, at, head, out var end))
            {
                at = end;
                continue;
            }

            var cell = Cell.At(page, at);
            var order = page[cell.KeyAt..cell.ValueAt].SequenceCompareTo(key);
            if (order >= 0)
            {
                rank += passed;
                return order == 0 ? cell : Cell.Gap(at);
            }

            at = cell.End;
        }

        rank += passed;
        return Cell.Gap(at);
    }

    /// <summary>
    /// Finds the last link whose separator is at most the key. The first link has no separator, and takes lower keys. Adds the number of
    /// elements below the preceding links to the rank.
    /// </summary>
    public static Cell FindLink(ReadOnlySpan<byte> page, ReadOnlySpan<byte> key, ref long rank)
    {
        var head = HeadOf(key);
        var passed = 0L;
        var foundAt = 0;
        var nextAt = Cell.At(page, 0).End;
        while (nextAt < page.Length)
        {
            if (!IsCertainlyLower(page, nextAt, head, out var end))
            {
                var next = Cell.At(page, nextAt);
                if (page[next.KeyAt..next.ValueAt].SequenceCompareTo(key) > 0)
                {
                    break;
                }

                end = next.End;
            }

            passed += Link.CountBefore(page, nextAt);
            foundAt = nextAt;
            nextAt = end;
        }

        rank += passed;
        return Cell.At(page, foundAt);
    }

    // The head of the key that is searched. A short key is padded with zeros.
    private static ulong HeadOf(ReadOnlySpan<byte> key)
    {
        if (BinaryPrimitives.TryReadUInt64BigEndian(key, out var head))
        {
            return head;
        }

        for (var i = 0; i < key.Length; i++)
        {
            head |= (ulong)key[i] << (56 - (8 * i));
        }

        return head;
    }

    // Whether a cell has short lengths and a lower head. If its key is short, its head includes the bytes after the key. These can only
    // raise the head, so a lower head always means a lower key. `end` is valid only if the result is true.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static bool IsCertainlyLower(ReadOnlySpan<byte> page, int at, ulong headOfKey, out int end)
    {
        if (page.Length - at < ShortLengthsBytes + sizeof(ulong))
        {
            end = 0;
            return false;
        }

        var start = page.Slice(at, ShortLengthsBytes + sizeof(ulong));
        end = at + ShortLengthsBytes + start[0] + start[1];
        return (start[0] | start[1]) < 0x80 && BinaryPrimitives.ReadUInt64BigEndian(start[ShortLengthsBytes..]) < headOfKey;
    }
}
