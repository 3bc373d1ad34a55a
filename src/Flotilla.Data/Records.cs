using System.Runtime.InteropServices;

namespace Flotilla.Data;

/// <summary>
/// The version of a record. Versions are opaque to clients, ordered, and never repeated, so an ETag is always safe for compare-and-swap.
/// They are compared field by field.
/// <para>The last two fields depend on the replication mode. In log modes a leader orders all writes in a log. In register modes there is
/// no log, and the node that coordinates a write chooses its version.</para>
/// </summary>
/// <param name="SlotEpoch">Grows by one at each move of the key's slot.</param>
/// <param name="ModeEpoch">Grows when the shard changes to another family of replication modes.</param>
/// <param name="Counter">Log index, or the coordinator's counter in register modes.</param>
/// <param name="Sub">In log modes the command's place in its entry; in register modes the coordinator's node and boot numbers.</param>
public readonly record struct Version(uint SlotEpoch, uint ModeEpoch, ulong Counter, ulong Sub) : IComparable<Version>
{
    /// <summary>Below every version that a record can have.</summary>
    public static Version None => default;

    /// <summary>Above every version that a record can have: a condition that asks for it never holds.</summary>
    public static Version Never => new(uint.MaxValue, uint.MaxValue, ulong.MaxValue, ulong.MaxValue);

    /// <summary>True for <see cref="None"/>.</summary>
    public bool IsNone => this == default;

    /// <inheritdoc/>
    public int CompareTo(Version other)
    {
        var order = SlotEpoch.CompareTo(other.SlotEpoch);
        if (order == 0)
        {
            order = ModeEpoch.CompareTo(other.ModeEpoch);
        }

        if (order == 0)
        {
            order = Counter.CompareTo(other.Counter);
        }

        return order == 0 ? Sub.CompareTo(other.Sub) : order;
    }

    /// <summary>The short text that clients see, for example <c>1.0.42.3</c>.</summary>
    public override string ToString() => $"{SlotEpoch}.{ModeEpoch}.{Counter}.{Sub}";

    /// <summary>Reads what <see cref="ToString"/> wrote. False for anything else.</summary>
    public static bool TryParse(ReadOnlySpan<char> text, out Version version)
    {
        version = default;
        Span<Range> parts = stackalloc Range[5]; // One more than a version has, to detect a text with too many parts.
        if (text.Split(parts, '.') != 4
            || !TryNumber(text[parts[0]], uint.MaxValue, out var slotEpoch)
            || !TryNumber(text[parts[1]], uint.MaxValue, out var modeEpoch)
            || !TryNumber(text[parts[2]], ulong.MaxValue, out var counter)
            || !TryNumber(text[parts[3]], ulong.MaxValue, out var sub))
        {
            return false;
        }

        version = new Version((uint)slotEpoch, (uint)modeEpoch, counter, sub);
        return true;
    }

    // Stricter than ulong.TryParse, which takes leading zeros and trailing NULs: two texts must never name one version,
    // since clients compare the text.
    private static bool TryNumber(ReadOnlySpan<char> text, ulong max, out ulong value)
    {
        value = 0;
        var isAllDigits = !text.IsEmpty && !text.ContainsAnyExceptInRange('0', '9');
        var hasLeadingZero = text.Length > 1 && text[0] == '0';
        return isAllDigits
            && !hasLeadingZero
            && ulong.TryParse(text, System.Globalization.NumberStyles.None, null, out value)
            && value <= max;
    }
}

/// <summary>
/// One record as a store hands it out. The memory belongs to the store and must not be written to. A record from a snapshot never
/// changes. A record from a live store is a <em>loan</em>: it is valid only until the store's next change or the next flush of the
/// store's replica, since both may move or reuse the bytes.
/// </summary>
/// <param name="Key">The key's bytes; keys are ordered bytewise.</param>
/// <param name="Value">The value's bytes.</param>
/// <param name="Version">Which write this is.</param>
/// <param name="ExpiresAtMs">Log time at which the record is gone, in milliseconds since the Unix epoch; 0 for never.</param>
public readonly record struct Record(ReadOnlyMemory<byte> Key, ReadOnlyMemory<byte> Value, Version Version, long ExpiresAtMs)
{
    /// <summary>
    /// A value from this length on may lie in memory that others keep too (<see cref="IRecordStore.PutKept"/>).
    /// </summary>
    public const int LongBytes = 64 << 10;

    /// <summary>
    /// Returns the value in memory that the caller may keep indefinitely. Long values and values that are a whole array are not copied,
    /// because no store ever overwrites them.
    /// </summary>
    public ReadOnlyMemory<byte> KeepValue()
    {
        var isWholeArray = !Value.IsEmpty && MemoryMarshal.TryGetArray(Value, out var array) && array.Count == array.Array!.Length;
        return isWholeArray || Value.Length >= LongBytes ? Value : Value.ToArray();
    }
}
