namespace Flotilla.Topology;

/// <summary>
/// The slots that a shard owns, each with its epoch. A slot's <i>epoch</i> counts its changes of owner, so of two claims to a slot, the one
/// with the higher epoch is the later.
/// <para>Immutable, compared by value, thread-safe. A node may hold thousands of these, so they are compact: 2 KiB, plus 4 bytes per slot
/// if the epochs differ. A lookup takes constant time.</para>
/// </summary>
public sealed class SlotEpochs : IEquatable<SlotEpochs>
{
    private readonly uint[] _epochs; // In the order of Slots; a single one if all are equal.

    private SlotEpochs(SlotSet slots, uint[] epochs)
    {
        Slots = slots;
        var repeatsOneEpoch = epochs.Length > 1 && !epochs.AsSpan().ContainsAnyExcept(epochs[0]);
        _epochs = repeatsOneEpoch ? [epochs[0]] : epochs;
    }

    /// <summary>No slot.</summary>
    public static SlotEpochs Empty { get; } = new(SlotSet.Empty, []);

    /// <summary>The owned slots.</summary>
    public SlotSet Slots { get; }

    /// <summary>The number of owned slots.</summary>
    public int Count => Slots.Count;

    /// <summary>All slots have the same epoch. Also true if there are none.</summary>
    public bool IsUniform => _epochs.Length <= 1;

    /// <summary>The epoch of a slot; <see cref="SlotEpoch.None"/> if it is not owned.</summary>
    public SlotEpoch this[Slot slot]
    {
        get
        {
            if (!Slots.Contains(slot))
            {
                return SlotEpoch.None;
            }

            return EpochAt(IsUniform ? 0 : Slots.CountBelow(slot));
        }
    }

    /// <summary>These slots, all with the same epoch, which is 1 or above.</summary>
    public static SlotEpochs Of(SlotSet slots, SlotEpoch epoch)
    {
        ArgumentNullException.ThrowIfNull(slots);
        ArgumentOutOfRangeException.ThrowIfZero(epoch.Value, nameof(epoch));
        return slots.IsEmpty ? Empty : new SlotEpochs(slots, [epoch.Value]);
    }

    /// <summary>Creates it from the epochs of all slots; 0 for slots that are not owned.</summary>
    /// <param name="bySlot">One number for each of the 16384 slots.</param>
    public static SlotEpochs Of(ReadOnlySpan<uint> bySlot)
    {
        ArgumentOutOfRangeException.ThrowIfNotEqual(bySlot.Length, Slot.Count, nameof(bySlot));
        var slots = new List<Slot>();
        var epochs = new List<uint>();
        for (var i = 0; i < bySlot.Length; i++)
        {
            if (bySlot[i] != 0)
            {
                slots.Add(new Slot((ushort)i));
                epochs.Add(bySlot[i]);
            }
        }

        return slots.Count == 0 ? Empty : new SlotEpochs(SlotSet.Of(slots), [.. epochs]);
    }

    /// <summary>Creates it from one epoch per slot, in order, or a single one for all. Each is 1 or above.</summary>
    /// <param name="slots">The slots.</param>
    /// <param name="epochs">The epochs. The caller must not use the array any more.</param>
    public static SlotEpochs OfEach(SlotSet slots, uint[] epochs)
    {
        ArgumentNullException.ThrowIfNull(slots);
        ArgumentNullException.ThrowIfNull(epochs);
        if (slots.IsEmpty)
        {
            return Empty;
        }

        if ((epochs.Length != 1 && epochs.Length != slots.Count) || epochs.AsSpan().Contains(0u))
        {
            throw new ArgumentException($"{epochs.Length} epochs for {slots.Count} slots, or one of them is 0.", nameof(epochs));
        }

        return new SlotEpochs(slots, epochs);
    }

    /// <summary>Creates it from the result of <see cref="Runs"/>: epochs, and the number of successive slots that have each.</summary>
    /// <exception cref="ArgumentException">The runs do not have 16384 slots in total.</exception>
    public static SlotEpochs OfRuns(IReadOnlyList<(SlotEpoch Epoch, int Count)> runs)
    {
        ArgumentNullException.ThrowIfNull(runs);
        var ranges = new List<SlotRange>();
        var ownedCount = 0;
        var nextSlot = 0;
        foreach (var (epoch, count) in runs)
        {
            if (count < 1 || count > Slot.Count - nextSlot)
            {
                throw new ArgumentException($"{count} slots from slot {nextSlot} on make no run.", nameof(runs));
            }

            if (!epoch.IsNone)
            {
                ranges.Add(SlotRange.Of(nextSlot, nextSlot + count - 1));
                ownedCount += count;
            }

            nextSlot += count;
        }

        if (nextSlot != Slot.Count)
        {
            throw new ArgumentException($"The runs end at slot {nextSlot}.", nameof(runs));
        }

        var epochs = new uint[ownedCount];
        var filled = 0;
        foreach (var (epoch, count) in runs)
        {
            if (!epoch.IsNone)
            {
                epochs.AsSpan(filled, count).Fill(epoch.Value);
                filled += count;
            }
        }

        return ownedCount == 0 ? Empty : new SlotEpochs(SlotSet.Of(ranges), epochs);
    }

    /// <summary>The union of both. If both have a slot, the epoch in <paramref name="others"/> counts.</summary>
    public SlotEpochs With(SlotEpochs others)
    {
        ArgumentNullException.ThrowIfNull(others);
        var slots = Slots.Union(others.Slots);
        if (IsUniform && others.IsUniform && !slots.IsEmpty)
        {
            // A shortcut: if the union has only one epoch, no slot needs to be looked up.
            if (Count == 0)
            {
                return new SlotEpochs(slots, others._epochs);
            }

            if (others.Count == 0 || _epochs[0] == others._epochs[0])
            {
                return new SlotEpochs(slots, _epochs);
            }
        }

        return Make(slots, slot => others.Slots.Contains(slot) ? others[slot] : this[slot]);
    }

    /// <summary>Without these slots.</summary>
    public SlotEpochs Without(SlotSet slots) => Subset(Slots.Except(slots));

    /// <summary>The owned slots that are also in the given set, with their epochs.</summary>
    public SlotEpochs Only(SlotSet slots) => Subset(Slots.Intersect(slots));

    /// <summary>The same slots, each with its next epoch. Throws <see cref="OverflowException"/> as <see cref="SlotEpoch.Next"/>.</summary>
    public SlotEpochs Next() =>
        Count == 0 ? Empty : new SlotEpochs(Slots, Array.ConvertAll(_epochs, static epoch => new SlotEpoch(epoch).Next.Value));

    /// <summary>All 16384 slots as runs of equal epochs, with <see cref="SlotEpoch.None"/> for slots that are not owned.</summary>
    public IEnumerable<(SlotEpoch Epoch, int Count)> Runs()
    {
        var ranges = Slots.Ranges();
        var nextSlot = 0; // The first slot that no run covers yet.
        var index = 0; // The number of owned slots before it.
        var runs = new List<(SlotEpoch, int)>((2 * ranges.Count) + 1);
        foreach (var range in ranges)
        {
            AddGap(range.First.Value - nextSlot);
            AddRuns(runs, index, range.Count);
            nextSlot = range.Last.Value + 1;
            index += range.Count;
        }

        AddGap(Slot.Count - nextSlot);
        return runs;

        void AddGap(int count)
        {
            if (count > 0)
            {
                runs.Add((SlotEpoch.None, count));
            }
        }
    }

    /// <summary>The owned slots as runs of equal epochs. Slots that are not owned are skipped, so a run continues across them.</summary>
    public IReadOnlyList<(SlotEpoch Epoch, int Count)> OwnedRuns()
    {
        var runs = new List<(SlotEpoch, int)>();
        AddRuns(runs, 0, Count);
        return runs;
    }

    /// <summary>Slots and epochs, in the order of the slots.</summary>
    public IEnumerable<(Slot Slot, SlotEpoch Epoch)> Entries()
    {
        var index = 0;
        foreach (var slot in Slots.Slots())
        {
            yield return (slot, EpochAt(index++));
        }
    }

    /// <summary>The epoch of the slot at this position in <see cref="Slots"/>.</summary>
    private SlotEpoch EpochAt(int index) => new(IsUniform ? _epochs[0] : _epochs[index]);

    /// <inheritdoc/>
    public bool Equals(SlotEpochs? other) =>
        ReferenceEquals(this, other) || (other is not null && _epochs.AsSpan().SequenceEqual(other._epochs) && Slots.Equals(other.Slots));

    /// <inheritdoc/>
    public override bool Equals(object? obj) => Equals(obj as SlotEpochs);

    /// <inheritdoc/>
    public override int GetHashCode() => Slots.GetHashCode();

    /// <inheritdoc/>
    public override string ToString()
    {
        if (Count == 0)
        {
            return "no slots";
        }

        return IsUniform ? $"{Slots} under {new SlotEpoch(_epochs[0])}" : $"{Slots} under e{_epochs.Min()} to e{_epochs.Max()}";
    }

    private static SlotEpochs Make(SlotSet slots, Func<Slot, SlotEpoch> epochOf)
    {
        if (slots.IsEmpty)
        {
            return Empty;
        }

        var epochs = new uint[slots.Count];
        var index = 0;
        foreach (var slot in slots.Slots())
        {
            epochs[index++] = epochOf(slot).Value;
        }

        return new SlotEpochs(slots, epochs);
    }

    /// <summary>Appends the runs of equal epochs among <paramref name="count"/> owned slots, starting with the one at an index.</summary>
    private void AddRuns(List<(SlotEpoch, int)> runs, int index, int count)
    {
        while (count > 0)
        {
            var firstDifferent = IsUniform ? -1 : _epochs.AsSpan(index, count).IndexOfAnyExcept(_epochs[index]);
            var length = firstDifferent > 0 ? firstDifferent : count;
            runs.Add((EpochAt(index), length));
            index += length;
            count -= length;
        }
    }

    /// <summary>The epochs of a subset of the owned slots.</summary>
    private SlotEpochs Subset(SlotSet subset)
    {
        if (subset.Count == Count)
        {
            return this;
        }

        return IsUniform && !subset.IsEmpty ? new SlotEpochs(subset, _epochs) : Make(subset, slot => this[slot]);
    }
}
