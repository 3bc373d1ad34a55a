namespace Flotilla.Topology;

/// <summary>Consecutive slots, including both ends. <paramref name="First"/> is not above <paramref name="Last"/>.</summary>
public readonly record struct SlotRange(Slot First, Slot Last)
{
    /// <summary>The number of slots, at least 1.</summary>
    public int Count => Last.Value - First.Value + 1;

    /// <summary>The slots from <paramref name="first"/> to <paramref name="last"/>.</summary>
    /// <exception cref="ArgumentOutOfRangeException">There is no such slot, or the range ends before it begins.</exception>
    public static SlotRange Of(int first, int last)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(first);
        ArgumentOutOfRangeException.ThrowIfLessThan(last, first);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(last, Slot.Count);
        return new SlotRange(new Slot((ushort)first), new Slot((ushort)last));
    }

    /// <inheritdoc/>
    public override string ToString() => First == Last ? $"{First}" : $"{First}-{Last}";
}
