using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Topology;

namespace Flotilla.Registers.Overlays;

/// <summary>
/// A two-level hash tree over a replica's overlay (its writes in mode async), so that anti-entropy can find the slots in which two replicas
/// differ. It also lists the keys of each slot.
/// <para>A slot's digest is the sum, modulo 2^64, of a hash of each key with its stamp (version). So a write updates the digest in constant
/// time, and the order of writes does not matter. A group's digest is the sum of the digests of its slots.</para>
/// </summary>
/// <remarks>
/// Digests only help to find differences. Different slots have equal digests with a probability of about 2^-64 per comparison.
/// Such a difference is found once the slot changes. The end of an epoch does not use these digests.
/// </remarks>
public sealed class SlotDigests
{
    /// <summary>The number of slots in a group.</summary>
    public const int GroupSlots = 128;

    /// <summary>The number of groups.</summary>
    public const int GroupCount = Slot.Count / GroupSlots;

    private const int SlotBytes = sizeof(ushort);

    private readonly ulong[]?[] _slots = new ulong[GroupCount][]; // By group; null if empty, which saves memory on nodes with many shards.
    private readonly ulong[] _groups = new ulong[GroupCount];
    private readonly BTree _keys = new(); // Each key here is a slot followed by the key itself.
    private byte[] _scratch = [];

    /// <summary>The number of changes so far.</summary>
    public ulong Changes { get; private set; }

    /// <summary>The current digests of all groups.</summary>
    public IReadOnlyList<ulong> Groups() => [.. _groups];

    /// <summary>The digest of a group.</summary>
    public ulong OfGroup(int group) => _groups[group];

    /// <summary>The digest of a slot.</summary>
    public ulong OfSlot(int slot) => _slots[slot / GroupSlots] is { } group ? group[slot % GroupSlots] : 0;

    /// <summary>Updates the digests for a new stamp of a key. <paramref name="before"/> is none for a new key.</summary>
    public void Changed(ReadOnlySpan<byte> key, Stamp before, Stamp after)
    {
        var slot = Slot.Of(key).Value;
        var change = HashOf(key, after);
        if (before.IsNone)
        {
            _keys.Put(Prefixed(slot, key), [], default, 0);
        }
        else
        {
            change -= HashOf(key, before);
        }

        var group = slot / GroupSlots;
        var slotsOfGroup = _slots[group] ??= new ulong[GroupSlots];
        slotsOfGroup[slot % GroupSlots] += change;
        Changes++;
        _groups[group] += change;
    }

    /// <summary>
    /// Reads up to <paramref name="max"/> keys of a slot in order, starting after <paramref name="after"/> (empty: with the first
    /// key).
    /// </summary>
    /// <returns>True if there are no more keys.</returns>
    public bool Keys(ushort slot, ReadOnlySpan<byte> after, int max, List<ReadOnlyMemory<byte>> into)
    {
        Span<byte> prefix = stackalloc byte[SlotBytes];
        BinaryPrimitives.WriteUInt16BigEndian(prefix, slot);
        var visitor = new Reader(after.ToArray(), max, into);
        _keys.VisitPrefix(prefix, Prefixed(slot, after), ref visitor);
        return !visitor.IsFull;
    }

    private static ulong HashOf(ReadOnlySpan<byte> key, Stamp stamp)
    {
        var hash = new StableHash(0);
        hash.Add(key);
        hash.Add(((ulong)stamp.Version.SlotEpoch << 32) | stamp.Version.ModeEpoch);
        hash.Add(stamp.Version.Counter);
        hash.Add(stamp.Version.Sub);
        hash.Add(stamp.Expired ? 1UL : 0);
        return hash.Value;
    }

    /// <summary>The slot followed by the key, in a shared buffer that the next call overwrites.</summary>
    private ReadOnlySpan<byte> Prefixed(ushort slot, ReadOnlySpan<byte> key)
    {
        if (_scratch.Length < SlotBytes + key.Length)
        {
            _scratch = new byte[Math.Max(256, SlotBytes + key.Length)];
        }

        BinaryPrimitives.WriteUInt16BigEndian(_scratch, slot);
        key.CopyTo(_scratch.AsSpan(SlotBytes));
        return _scratch.AsSpan(0, SlotBytes + key.Length);
    }

    private struct Reader(byte[] after, int max, List<ReadOnlyMemory<byte>> into) : IRecordVisitor
    {
        private int _count;

        public bool IsFull { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            var bare = key[SlotBytes..];
            if (after.Length > 0 && bare.SequenceEqual(after))
            {
                return true;
            }

            if (_count >= max)
            {
                IsFull = true;
                return false;
            }

            into.Add(bare.ToArray());
            _count++;
            return true;
        }
    }
}
