using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// An index by slot of the records that incoming slot moves have <em>staged</em>: stored on this shard, but not served yet. The records
/// themselves are sorted by key. Without this index, dropping the staged records of one slot would need a scan of all records.
/// </summary>
/// <param name="entries">
/// The index. An entry is the move's ID (source group and log index, 8 bytes each), the slot (2 bytes) and the record's key.
/// </param>
internal sealed class StagedKeys(IKeyIndex entries)
{
    public const int PrefixBytes = (2 * sizeof(ulong)) + sizeof(ushort);

    public void Add(IncomingMove move, Slot slot, ReadOnlySpan<byte> key)
    {
        entries.Add(Entry(move, slot, key));
        move.StagedRecords++;
    }

    public void Delete(IncomingMove move, Slot slot, ReadOnlySpan<byte> key)
    {
        entries.Delete(Entry(move, slot, key));
        move.StagedRecords--;
    }

    /// <summary>The next few staged keys of a slot, from a given key. Empty at the end; null if they must be read from the disk.</summary>
    public List<byte[]>? Next(IncomingMove move, Slot slot, byte[] from)
    {
        var found = new KeysOf(ChecksummedStore.FetchedTogether);
        var firstOnDisk = entries.VisitKnown(Entry(move, slot, []), Entry(move, slot, from), ref found);
        if (firstOnDisk is not null && found.Keys.Count == 0)
        {
            return null;
        }

        return found.Keys.ConvertAll(static entry => entry[PrefixBytes..]);
    }

    /// <summary>Clears the index once all moves are decided. A decided move never resumes.</summary>
    public void Clear() => entries.Clear();

    private static byte[] Entry(IncomingMove move, Slot slot, ReadOnlySpan<byte> key)
    {
        var entry = new byte[PrefixBytes + key.Length];
        BinaryPrimitives.WriteUInt128BigEndian(entry, new UInt128(move.Id.Source.Value, move.Id.Begin.Value));
        BinaryPrimitives.WriteUInt16BigEndian(entry.AsSpan(2 * sizeof(ulong)), slot.Value);
        key.CopyTo(entry.AsSpan(PrefixBytes));
        return entry;
    }
}
