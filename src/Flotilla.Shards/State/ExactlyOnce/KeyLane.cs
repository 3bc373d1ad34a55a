using System.Numerics;
using Flotilla.Shards.Requests.Results;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// A FIFO queue of idempotency keys that have about the same lifetime. Such keys expire roughly in the order of their arrival, so expired
/// keys can be removed from the front without any sorting. An <see cref="IdempotencyTable"/> has one such <em>lane</em> for each range of
/// lifetimes that is in use. The lane stores its keys in a linked list of pages.
/// </summary>
/// <remarks>
/// Keys leave only at the front. So an expired key may wait for those before it, but for an eighth of its life at most,
/// since the lives in a lane differ by no more. Usually all are equal. Clients choose the lives, so there are about 490
/// lanes for all possible lives, and not one for each.
/// </remarks>
internal sealed class KeyLane(int number)
{
    /// <summary>The exclusive upper bound of lane numbers, which start at 1.</summary>
    public const int End = KeyRecordCodec.LaneEnd;

    private const int SmallestPage = 8;

    private readonly long _widthMs = ShortestOf(number + 1) - ShortestOf(number);
    private KeyPage? _head;
    private KeyPage? _tail;

    /// <summary>The number of the lane.</summary>
    public int Number { get; } = number;

    /// <summary>Whether the lane has no keys.</summary>
    public bool IsEmpty => _head is null;

    /// <summary>The first page, or null.</summary>
    public KeyPage? Head => _head;

    /// <summary>The offset of the first key in the first page.</summary>
    public int First { get; private set; }

    /// <summary>When the first key expires. Only valid if there is one.</summary>
    public long DueMs => _head!.DueOf(First);

    /// <summary>
    /// An upper bound for the expiry times in this lane. An earlier key may expire after the last one, since the lifetimes in a lane differ
    /// by up to an eighth. Only valid if the lane has a key.
    /// </summary>
    public long LastDueMs
    {
        get
        {
            var newestDueMs = _tail!.DueOf(_tail.Count - 1);
            return newestDueMs < long.MaxValue - _widthMs ? newestDueMs + _widthMs : long.MaxValue;
        }
    }

    /// <summary>The most log time that one entry can deduct from the lifetimes of this lane's keys (<see cref="Lifetimes"/>).</summary>
    public long StepMs { get; } = Lifetimes.StepMs(ShortestOf(number));

    /// <summary>The lane for a life in milliseconds, 1 or more. There are eight lanes between two powers of two.</summary>
    public static int For(long lifeMs)
    {
        // Like a small floating-point number: the lane is the exponent of the lifetime, followed by the 3 bits after its highest bit.
        // Lifetimes below 8 ms are their own lane numbers.
        var exponent = BitOperations.Log2((ulong)lifeMs);
        if (exponent < 3)
        {
            return (int)lifeMs;
        }

        var firstLaneOfExponent = (exponent - 2) * 8; // Lane 8 begins at 2^3 ms, lane 16 at 2^4 ms, and so on.
        var mantissa = (int)((lifeMs >> (exponent - 3)) & 7);
        return firstLaneOfExponent + mantissa;
    }

    /// <summary>The shortest life in a lane, in milliseconds. The inverse of <see cref="For"/>.</summary>
    public static long ShortestOf(int number)
    {
        if (number < 8)
        {
            return number;
        }

        var exponent = (number >> 3) + 2;
        var mantissa = number & 7;
        return (8L + mantissa) << (exponent - 3);
    }

    /// <summary>Adds a key at the end, and returns its location. Adds a page to <paramref name="pages"/> if needed.</summary>
    public int Add(in KeyRecord key, KeyPages pages)
    {
        if (_tail is null || !_tail.TryAdd(in key))
        {
            // The first page is small, so that a lane that is seldom used takes little memory.
            var page = new KeyPage(_tail is null ? SmallestPage : Math.Min(KeyPage.MaxKeys, _tail.Capacity * 2));
            pages.Add(page);
            _ = page.TryAdd(in key);
            if (_tail is null)
            {
                _head = page;
            }
            else
            {
                _tail.After = page;
            }

            _tail = page;
        }

        return KeyPages.LocationOf(_tail.Id, _tail.Count - 1);
    }

    /// <summary>Postpones the expiry of all keys in the lane.</summary>
    public void Postpone(long byMs, KeyPages pages)
    {
        // Snapshots may refer to the pages, so each page is replaced by a copy with later expiry times, and the list is linked anew.
        KeyPage? previous = null;
        for (var page = _head; page is not null; page = page.After)
        {
            var postponed = page.Postponed(byMs);
            pages.Replace(postponed);
            if (previous is null)
            {
                _head = postponed;
            }
            else
            {
                previous.After = postponed;
            }

            previous = postponed;
            _tail = postponed;
        }
    }

    /// <summary>Removes the first key, and its page if that is empty then.</summary>
    public void RemoveFirst(KeyPages pages)
    {
        First++;
        if (First < _head!.Count)
        {
            return;
        }

        // Also removes the last page, even if it is not full. The next key starts a new page.
        pages.Remove(_head);
        _head = _head.After;
        First = 0;
        if (_head is null)
        {
            _tail = null;
        }
    }
}

/// <summary>
/// The pages of an idempotency table by number. A key's <em>location</em> is its page number and its offset in that page, packed into 31
/// bits. The numbers of removed pages are reused.
/// </summary>
internal sealed class KeyPages
{
    private readonly List<KeyPage?> _pages = [];
    private readonly Stack<int> _free = [];

    /// <summary>Adds a page and assigns its number.</summary>
    public void Add(KeyPage page)
    {
        if (_free.TryPop(out var id))
        {
            _pages[id] = page;
        }
        else
        {
            id = _pages.Count;
            _pages.Add(page);
        }

        page.Id = id;
    }

    /// <summary>Puts a page in the place of the one with its number.</summary>
    public void Replace(KeyPage page) => _pages[page.Id] = page;

    /// <summary>Removes a page. A snapshot may still use it.</summary>
    public void Remove(KeyPage page)
    {
        _pages[page.Id] = null;
        _free.Push(page.Id);
    }

    /// <summary>The page of a location.</summary>
    public KeyPage this[int location] => _pages[location >> KeyPage.Shift]!;

    /// <summary>The location of a key.</summary>
    public static int LocationOf(int page, int offset) => checked(page << KeyPage.Shift) | offset;

    /// <summary>The offset of a location within its page.</summary>
    public static int OffsetOf(int location) => location & (KeyPage.MaxKeys - 1);
}
