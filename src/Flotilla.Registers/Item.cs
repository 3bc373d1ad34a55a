namespace Flotilla.Registers;

/// <summary>
/// The newest known write of one key in a leaderless mode (quorum or async): a value or a tombstone. Replicas store and exchange items, and
/// keep the one with the higher <see cref="Registers.Stamp"/> (version). Items of one key with equal stamps are equal. The bytes of the key
/// and the value must never be modified.
/// </summary>
/// <param name="Key">The key.</param>
/// <param name="Stamp">Identifies the write; none if the key was never written.</param>
/// <param name="IsGone">A tombstone: deleted, expired, or never written.</param>
/// <param name="Value">The value; empty for a tombstone.</param>
/// <param name="ExpiresAtMs">The wall time at which the value expires, as the write's coordinator calculated it; 0 for never.</param>
public readonly record struct Item(ReadOnlyMemory<byte> Key, Stamp Stamp, bool IsGone, ReadOnlyMemory<byte> Value, long ExpiresAtMs)
{
    /// <summary>The longest key that an overlay accepts. It stores each key together with its slot.</summary>
    public const int MaxKeyBytes = Data.BTree.MaxKeyBytes - sizeof(ushort);

    /// <summary>A value.</summary>
    public static Item Of(ReadOnlyMemory<byte> key, Stamp stamp, ReadOnlyMemory<byte> value, long expiresAtMs) =>
        new(key, stamp, false, value, expiresAtMs);

    /// <summary>A tombstone.</summary>
    public static Item Gone(ReadOnlyMemory<byte> key, Stamp stamp) => new(key, stamp, true, default, 0);

    /// <summary>The approximate size in a batch, in bytes.</summary>
    public int Cost => Key.Length + Value.Length + 32;

    /// <summary>Whether the value has expired by this clock.</summary>
    public bool IsDue(long wallMs) => !IsGone && ExpiresAtMs != 0 && wallMs >= ExpiresAtMs;

    /// <summary>The tombstone of the same write after it has expired.</summary>
    public Item AsExpired() => Gone(Key, Stamp with { Expired = true });
}

/// <summary>A key and its stamp, without the value.</summary>
public readonly record struct KeyStamp(ReadOnlyMemory<byte> Key, Stamp Stamp);
