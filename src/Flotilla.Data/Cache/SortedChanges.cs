using System.Collections;
using System.Runtime.CompilerServices;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// Sorts the changes of a checkpoint by key, and keeps only the last change of each key.
/// <para>Changes are numbered consecutively through all lists, oldest first, and only these numbers are sorted. To avoid reading keys in
/// each comparison, the sort compares heads: a few bytes of each key, packed into a 64-bit integer.</para>
/// </summary>
internal sealed class SortedChanges : IReadOnlyList<Change>
{
    /// <summary>How often keys with equal heads are sorted again by their next bytes, before whole keys are compared instead.</summary>
    private const int MaxSortsByHeads = 4;

    /// <summary>The most key bytes in a head. Its eighth and lowest byte says how many it has, or is 8 if the key continues.</summary>
    private const int HeadBytes = 7;

    /// <summary>Changes in key order lie scattered in memory. If several are read in a row, their cache misses overlap.</summary>
    private const int ReadTogether = 32;

    private readonly ChangeList[] _lists;
    private readonly int[] _firstNumbers; // the number of the first change of each list

    /// <summary>
    /// The numbers of the changes. The result grows at the front, and overwrites only entries that the sort has finished with.
    /// </summary>
    private readonly int[] _numbers;

    /// <summary>Sorts lists, of which none is empty.</summary>
    public SortedChanges(ChangeList[] lists)
    {
        _lists = lists;
        _firstNumbers = new int[lists.Length];
        for (var i = 1; i < lists.Length; i++)
        {
            _firstNumbers[i] = _firstNumbers[i - 1] + lists[i - 1].Count;
        }

        _numbers = [.. Enumerable.Range(0, lists.Sum(static list => list.Count))];
        if (_numbers.Length > 0)
        {
            SortByHeads(_numbers, new ulong[_numbers.Length], MaxSortsByHeads);
        }
    }

    public int Count { get; private set; }

    public Change this[int index]
    {
        get
        {
            var list = ListOf(_numbers[index], out var indexInList);
            return list[indexInList];
        }
    }

    /// <summary>The index of the first change that is not below a key.</summary>
    public int IndexOf(ReadOnlySpan<byte> key)
    {
        var low = 0;
        var high = Count;
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (KeyOf(_numbers[middle]).SequenceCompareTo(key) < 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    public IEnumerator<Change> GetEnumerator()
    {
        var group = new Change[ReadTogether];
        for (var first = 0; first < Count; first += group.Length)
        {
            var count = Math.Min(group.Length, Count - first);
            for (var i = 0; i < count; i++)
            {
                group[i] = this[first + i];
            }

            for (var i = 0; i < count; i++)
            {
                yield return group[i];
            }
        }
    }

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ChangeList ListOf(int number, out int index)
    {
        var found = _lists.Length == 1 ? 0 : _firstNumbers.AsSpan().BinarySearch(number);
        var list = found >= 0 ? found : ~found - 1; // Without an exact match, take the list before the insertion point.
        index = number - _firstNumbers[list];
        return _lists[list];
    }

    private ReadOnlySpan<byte> KeyOf(int number) => ListOf(number, out var index).KeyAt(index);

    /// <summary>
    /// Sorts changes by the heads that follow their keys' common prefix, and appends the newest change of each key to the result. Different
    /// keys with equal heads share a longer prefix, as the keys of one database do, so each such group is sorted recursively.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)] // Called too rarely for the JIT to treat it as hot.
    private void SortByHeads(Span<int> numbers, Span<ulong> heads, int sortsLeft)
    {
        var commonPrefix = KeyOf(numbers[0]);
        var longestKeyLength = commonPrefix.Length;
        foreach (var number in numbers[1..])
        {
            var key = KeyOf(number);
            commonPrefix = commonPrefix[..commonPrefix.CommonPrefixLength(key)];
            longestKeyLength = Math.Max(longestKeyLength, key.Length);
        }

        var areAllKeysEqual = commonPrefix.Length == longestKeyLength;
        if (areAllKeysEqual)
        {
            KeepNewest(numbers);
            return;
        }

        if (sortsLeft == 0)
        {
            SortByKeys(numbers);
            return;
        }

        for (var i = 0; i < numbers.Length; i++)
        {
            heads[i] = HeadOf(KeyOf(numbers[i]), commonPrefix.Length);
        }

        heads.Sort(numbers);

        // Go through the runs of equal heads.
        var runStart = 0;
        while (runStart < numbers.Length)
        {
            var head = heads[runStart];
            var firstDifferent = heads[runStart..].IndexOfAnyExcept(head);
            var runLength = firstDifferent > 0 ? firstDifferent : numbers.Length - runStart;
            var run = numbers.Slice(runStart, runLength);
            if (runLength == 1 || KeyEndsIn(head))
            {
                KeepNewest(run); // All changes of the run have the same key.
            }
            else
            {
                SortByHeads(run, heads.Slice(runStart, runLength), sortsLeft - 1);
            }

            runStart += runLength;
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static ulong HeadOf(ReadOnlySpan<byte> key, int prefixLength)
    {
        var keyBytes = KeyOrder.Head(key, prefixLength) & ~0xFFUL;
        var lengthByte = (byte)Math.Min(key.Length - prefixLength, HeadBytes + 1);
        return keyBytes | lengthByte;
    }

    private static bool KeyEndsIn(ulong head) => (byte)head <= HeadBytes;

    private void KeepNewest(ReadOnlySpan<int> numbers)
    {
        var newest = 0;
        foreach (var number in numbers)
        {
            newest = Math.Max(newest, number);
        }

        _numbers[Count++] = newest;
    }

    private void SortByKeys(Span<int> numbers)
    {
        // Among changes of one key the newest sorts first, and only that one is kept.
        numbers.Sort((a, b) =>
        {
            var byKey = KeyOf(a).SequenceCompareTo(KeyOf(b));
            return byKey != 0 ? byKey : b - a;
        });
        for (var i = 0; i < numbers.Length; i++)
        {
            var repeatsLastKept = i > 0 && KeyOf(numbers[i]).SequenceEqual(KeyOf(_numbers[Count - 1]));
            if (!repeatsLastKept)
            {
                _numbers[Count++] = numbers[i];
            }
        }
    }
}
