using Flotilla.Topology;

namespace Flotilla.Backup.Reading;

/// <summary>
/// Decides which image of a backup counts for each slot: the one with the highest slot epoch, and among equal epochs the latest.
/// While slots move between shards, a slot may be in two images or in none. Also counts the records that are valid, and computes
/// their digest. Not thread-safe.
/// </summary>
/// <remarks>
/// Each image shows one moment. The owner of a slot then has every write that was acknowledged for it, and an owner with a higher
/// epoch started from that state. A frozen slot does not count, because another shard may already own it.
/// </remarks>
internal sealed class SlotCover
{
    private readonly uint[] _epochs = new uint[Slot.Count];
    private readonly int[] _images = new int[Slot.Count];
    private readonly Totals[] _counted = new Totals[Slot.Count];
    private readonly Totals[] _current = new Totals[Slot.Count];

    /// <summary>Number of images.</summary>
    public int Images { get; private set; }

    /// <summary>Slots that are in no image.</summary>
    public SlotSet Missing => SlotSet.Where(slot => _images[slot.Value] == 0);

    /// <summary>Records in the images that count.</summary>
    public long Records => _counted.Sum(static slot => slot.Records);

    /// <summary>The digest of the records in the images that count.</summary>
    public UInt128 Content => _counted.Aggregate((UInt128)0, static (sum, slot) => sum + slot.Content);

    /// <summary>The image that counts for a slot, from 1; 0 for none.</summary>
    public int ImageOf(Slot slot) => _images[slot.Value];

    /// <summary>Whether the image that counts for a slot has any records of that slot.</summary>
    public bool HasRecords(Slot slot) => _counted[slot.Value].Records > 0;

    /// <summary>The minimum disk space that the values of a slot need, according to the image that counts.</summary>
    public long BytesOf(Slot slot) => _counted[slot.Value].Bytes;

    /// <summary>Begins an image.</summary>
    public void Begin() => Array.Clear(_current);

    /// <summary>Adds a record of the image.</summary>
    public void Add(Slot slot, UInt128 digest, int bytes = 0)
    {
        ref var current = ref _current[slot.Value];
        current = new Totals(current.Records + 1, current.Bytes + bytes, current.Content + digest);
    }

    /// <summary>Ends the image.</summary>
    /// <param name="owned">The slots that its shard owned.</param>
    /// <param name="frozen">Those among them that were frozen.</param>
    public void End(SlotEpochs owned, SlotSet frozen)
    {
        Images++;
        foreach (var (slot, epoch) in owned.Entries())
        {
            if (epoch.Value >= _epochs[slot.Value] && !frozen.Contains(slot))
            {
                (_epochs[slot.Value], _images[slot.Value], _counted[slot.Value]) = (epoch.Value, Images, _current[slot.Value]);
            }
        }
    }

    private readonly record struct Totals(long Records, long Bytes, UInt128 Content);
}
