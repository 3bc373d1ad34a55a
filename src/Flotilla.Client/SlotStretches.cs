using System.Globalization;

namespace Flotilla.Client;

/// <summary>
/// Tracks which idempotency keys the shard of each slot accepts, according to its latest response. A shard with a log accepts
/// client-generated keys for one stretch: the period in which the slot has had its current shard and mode (docs/internals/registers.md). In
/// quorum and async mode it accepts only keys that it has issued. An outdated entry costs one refusal, or one request for a key.
/// Thread-safe.
/// </summary>
/// <remarks>
/// <para>A slot about which no response has arrived is assumed to be in its first stretch. Any other guess could name a future stretch,
/// and the outcome of a write with such a key could stay unknown. There is one exception: if the newest response for any slot came from a
/// shard that issues keys, unknown slots are assumed to do so too, since most clusters have one mode.</para>
/// <para>The parameter <c>key</c> is always the key of a record, which selects the slot.</para>
/// </remarks>
internal sealed class SlotStretches
{
    // The entry of a slot is Unknown, Issued (the shard issues the keys), or a stretch. A stretch has the slot epoch, which grows when the
    // slot moves, in its upper 32 bits, and the mode epoch, which grows when the mode changes, in its lower 32 bits.
    private const long Unknown = 0;
    private const long Issued = -1;
    private const long FirstStretch = 1L << 32;

    private long[]? _slots; // Allocated late: most clients never use a slot that has left its first stretch.
    private volatile bool _lastShardIssuedKeys;

    /// <summary>Whether the slot's shard issues the keys.</summary>
    public bool Issues(ReadOnlySpan<byte> key) => EntryOf(key) == Issued;

    /// <summary>The stretch for which to generate keys.</summary>
    public (uint SlotEpoch, uint ModeEpoch) ForKeys(ReadOnlySpan<byte> key)
    {
        var entry = EntryOf(key);
        var stretch = entry is Unknown or Issued ? FirstStretch : entry;
        return ((uint)(stretch >> 32), (uint)stretch);
    }

    /// <summary>Stores whether an answer about a record came from a shard that issues keys.</summary>
    public void Note(ReadOnlySpan<byte> key, bool issues)
    {
        if (issues)
        {
            Set(key, Issued);
        }
        else if (Volatile.Read(ref _slots) is not null && EntryOf(key) is Issued or Unknown)
        {
            Set(key, FirstStretch);
        }

        if (_lastShardIssuedKeys != issues)
        {
            _lastShardIssuedKeys = issues;
        }
    }

    /// <summary>Stores the present stretch, which a refusal has named as <c>SLOTEPOCH.MODEEPOCH</c>. Malformed text is ignored.</summary>
    public void Learn(ReadOnlySpan<byte> key, string stretch)
    {
        var dot = stretch.IndexOf('.', StringComparison.Ordinal);
        if (dot > 0
            && uint.TryParse(stretch.AsSpan(0, dot), NumberStyles.None, CultureInfo.InvariantCulture, out var slotEpoch)
            && slotEpoch is > 0 and <= int.MaxValue
            && uint.TryParse(stretch.AsSpan(dot + 1), NumberStyles.None, CultureInfo.InvariantCulture, out var modeEpoch))
        {
            Set(key, ((long)slotEpoch << 32) | modeEpoch);
        }
    }

    private long EntryOf(ReadOnlySpan<byte> key)
    {
        var known = Volatile.Read(ref _slots) is { } slots ? Volatile.Read(ref slots[KeySlot.Of(key)]) : Unknown;
        return known == Unknown && _lastShardIssuedKeys ? Issued : known;
    }

    private void Set(ReadOnlySpan<byte> key, long stretch)
    {
        if (Volatile.Read(ref _slots) is null)
        {
            Interlocked.CompareExchange(ref _slots, new long[KeySlot.Count], null);
        }

        var slots = Volatile.Read(ref _slots)!;
        Volatile.Write(ref slots[KeySlot.Of(key)], stretch);
    }
}
