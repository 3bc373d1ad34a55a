namespace Flotilla.Data.Tree;

/// <summary>
/// An inner node with children and one separator between each two of them. Child <c>i</c> has the keys from separator <c>i -
/// 1</c> (inclusive) to separator <c>i</c> (exclusive).
/// </summary>
internal sealed class Inner : Node
{
    private readonly Node[] _children;
    private readonly byte[][] _separators;
    private readonly ulong[] _heads;

    // The common prefix of all separators here. Heads start after it.
    private SharedPrefix _shared;

    private Inner(long edit, int fanout)
        : base(edit)
    {
        _children = new Node[fanout];
        _separators = new byte[fanout - 1][];
        _heads = new ulong[fanout - 1];
    }

    /// <summary>The number of children, which is one more than that of separators.</summary>
    public int Count { get; private set; }

    /// <summary>The maximum number of children.</summary>
    public int Fanout => _children.Length;

    /// <summary>The minimum number of children, except for the root.</summary>
    public int MinCount => _children.Length / 4;

    /// <summary>A new root over two nodes.</summary>
    public static Inner Over(long edit, int fanout, Node left, byte[] separator, Node right)
    {
        var root = new Inner(edit, fanout) { Count = 2 };
        root._children[0] = left;
        root._children[1] = right;
        root._separators[0] = separator;
        root.RefreshHeads();
        return root;
    }

    /// <summary>A child.</summary>
    public Node Child(int index) => _children[index];

    /// <summary>The child to which a key belongs.</summary>
    public int IndexOf(ReadOnlySpan<byte> key)
    {
        var separators = Count - 1;
        var side = _shared.AgainstHead(key);
        if (side == 0 && !_shared.IsShort)
        {
            side = _shared.Against(key, _separators[0]);
        }

        if (side != 0)
        {
            return side < 0 ? 0 : separators;
        }

        var heads = _heads.AsSpan(0, separators);
        var head = KeyOrder.Head(key, _shared.Length);
        var low = 0;
        var high = heads.Length;
        while (low < high)
        {
            var middle = (low + high) >>> 1;
            var other = heads[middle];
            if (other < head || (other == head && key.SequenceCompareTo(_separators[middle]) >= 0))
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

    /// <summary>A copy of the node for another edit.</summary>
    public Inner Copy(long edit)
    {
        var copy = new Inner(edit, Fanout);
        copy.AppendFrom(this, 0, Count);
        copy._shared = _shared;
        _heads.AsSpan(0, Count - 1).CopyTo(copy._heads);
        return copy;
    }

    /// <summary>Replaces a child. Only the owning edit may call this.</summary>
    public void Replace(int index, Node child) => _children[index] = child;

    /// <summary>Adds a child after child <paramref name="index"/>. Only the owning edit may call this, if there is
    /// room.</summary>
    public void InsertAfter(int index, byte[] separator, Node child)
    {
        var separators = Count - 1;
        Array.Copy(_children, index + 1, _children, index + 2, Count - index - 1);
        Array.Copy(_separators, index, _separators, index + 1, separators - index);
        Array.Copy(_heads, index, _heads, index + 1, separators - index);
        var sharesPrefix = separators > 0 && separator.AsSpan().StartsWith(_separators[index == 0 ? 1 : 0].AsSpan(0, _shared.Length));
        _children[index + 1] = child;
        _separators[index] = separator;
        Count++;
        if (sharesPrefix)
        {
            _heads[index] = KeyOrder.Head(separator, _shared.Length);
        }
        else
        {
            RefreshHeads();
        }
    }

    /// <summary>
    /// Removes the child after child <paramref name="index"/>, and the separator between them. Only the owning edit may call
    /// this.
    /// </summary>
    public void RemoveAfter(int index)
    {
        var separators = Count - 1;
        Array.Copy(_children, index + 2, _children, index + 1, Count - index - 2);
        Array.Copy(_separators, index + 1, _separators, index, separators - index - 1);
        Array.Copy(_heads, index + 1, _heads, index, separators - index - 1);
        Count--;
        _children[Count] = null!;
        _separators[Count - 1] = null!;
        if (Count == 1)
        {
            _shared = default;
        }
    }

    /// <summary>Replaces the separator after child <paramref name="index"/>. Only the owning edit may call this.</summary>
    public void ReplaceSeparator(int index, byte[] separator)
    {
        _separators[index] = separator;
        RefreshHeads();
    }

    /// <summary>Splits the node after <paramref name="leftCount"/> children. Returns both parts and the separator between
    /// them.</summary>
    public (Inner Left, byte[] Separator, Inner Right) Split(long edit, int leftCount)
    {
        var left = new Inner(edit, Fanout);
        var right = new Inner(edit, Fanout);
        left.AppendFrom(this, 0, leftCount);
        right.AppendFrom(this, leftCount, Count);
        left.RefreshHeads();
        right.RefreshHeads();
        return (left, _separators[leftCount - 1], right);
    }

    /// <summary>Merges two neighbours, if there is room.</summary>
    public static Inner Merge(long edit, Inner left, byte[] separator, Inner right)
    {
        var merged = new Inner(edit, left.Fanout);
        merged.AppendFrom(left, 0, left.Count);
        merged._separators[merged.Count - 1] = separator;
        merged.AppendFrom(right, 0, right.Count);
        merged.RefreshHeads();
        return merged;
    }

    /// <summary>Distributes the children of two neighbours evenly. Returns both nodes and the new separator.</summary>
    public static (Inner Left, byte[] Separator, Inner Right) Even(long edit, Inner left, byte[] separator, Inner right)
    {
        var leftCount = (left.Count + right.Count) / 2;
        var newLeft = new Inner(edit, left.Fanout);
        var newRight = new Inner(edit, left.Fanout);
        byte[] newSeparator;
        newLeft.AppendFrom(left, 0, Math.Min(left.Count, leftCount));
        if (leftCount < left.Count)
        {
            newSeparator = left._separators[leftCount - 1];
            newRight.AppendFrom(left, leftCount, left.Count);
            newRight._separators[newRight.Count - 1] = separator;
            newRight.AppendFrom(right, 0, right.Count);
        }
        else
        {
            // The left node is the smaller one, so it takes children from the start of the right one.
            var taken = leftCount - left.Count;
            newSeparator = right._separators[taken - 1];
            newLeft._separators[newLeft.Count - 1] = separator;
            newLeft.AppendFrom(right, 0, taken);
            newRight.AppendFrom(right, taken, right.Count);
        }

        newLeft.RefreshHeads();
        newRight.RefreshHeads();
        return (newLeft, newSeparator, newRight);
    }

    /// <summary>The array of a separator, for use in another node.</summary>
    public byte[] SeparatorArray(int index) => _separators[index];

    /// <summary>Throws unless the heads and the shared prefix match the separators.</summary>
    public void ValidateHeads()
    {
        for (var i = 0; i < Count - 1; i++)
        {
            if (!_separators[i].AsSpan().StartsWith(_separators[0].AsSpan(0, _shared.Length))
                || _heads[i] != KeyOrder.Head(_separators[i], _shared.Length))
            {
                throw new InvalidOperationException($"Separator {i} has a wrong head.");
            }
        }
    }

    // Copies children from..to and the separators between them. The caller sets the separator before the first one.
    private void AppendFrom(Inner source, int from, int to)
    {
        Array.Copy(source._children, from, _children, Count, to - from);
        Array.Copy(source._separators, from, _separators, Count, Math.Max(0, to - from - 1));
        Count += to - from;
    }

    private void RefreshHeads()
    {
        var separators = Count - 1;
        if (separators < 1)
        {
            _shared = default;
            return;
        }

        // The separators are sorted, so all of them share the common prefix of the first and the last.
        _shared = new SharedPrefix(_separators[0], _separators[0].AsSpan().CommonPrefixLength(_separators[separators - 1]));
        for (var i = 0; i < separators; i++)
        {
            _heads[i] = KeyOrder.Head(_separators[i], _shared.Length);
        }
    }
}
