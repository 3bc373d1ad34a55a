using Flotilla.Topology;

namespace Flotilla.Backup.Reading;

/// <summary>
/// Chooses for each slot the image of a backup that provides its records. An image is the state of one shard, and a slot that moved during
/// the backup may be in two images or in none. The image with the highest slot epoch is chosen, and among equal epochs the latest. This
/// class also counts the chosen records, and computes their digest. Not thread-safe.
/// </summary>
/// <remarks>
/// A slot's epoch grows each time the slot moves to another shard. Each image shows one moment. The owner of a slot then has every write
/// that was acknowledged for it, and an owner with a higher epoch started from that state. A slot that is frozen for the last step of a
/// move is ignored, because another shard may already own it.
/// </remarks>
internal sealed class SlotCover
{
    private readonly uint[] _epochs = new uint[Slot.Count];
    private readonly int[] _images = new int[Slot.Count];
    private readonly Totals[] _chosen = new Totals[Slot.Count];
    private readonly Totals[] _current = new Totals[Slot.Count];

    /// <summary>The number of images that have ended.</summary>
    public int Images { get; private set; }

    /// <summary>Slots that are in no image.</summary>
    public SlotSet Missing => SlotSet.Where(slot => _images[slot.Value] == 0);

    /// <summary>The number of records in all slots, each according to its chosen image.</summary>
    public long Records => _chosen.Sum(static slot => slot.Records);

    /// <summary>The digest of the records in all slots, each according to its chosen image.</summary>
    public UInt128 Content => _chosen.Aggregate((UInt128)0, static (sum, slot) => sum + slot.Content);

    /// <summary>The number of the image that is chosen for a slot, counted from 1; 0 if no image has the slot.</summary>
    public int ImageOf(Slot slot) => _images[slot.Value];

    /// <summary>Whether a slot has any records in its chosen image.</summary>
    public bool HasRecords(Slot slot) => _chosen[slot.Value].Records > 0;

    /// <summary>The size of the values of a slot, whether they expire or not, according to its chosen image.</summary>
    public long BytesOf(Slot slot) => _chosen[slot.Value].Bytes;

    /// <summary>Begins the next image, and discards the records of an image that has not ended.</summary>
    public void Begin() => Array.Clear(_current);

    /// <summary>Adds a record of the current image.</summary>
    public void Add(Slot slot, UInt128 digest, int bytes = 0)
    {
        ref var current = ref _current[slot.Value];
        current = new Totals(current.Records + 1, current.Bytes + bytes, current.Content + digest);
    }

    /// <summary>Ends the current image, and chooses it for each slot for which it is the newest so far.</summary>
    /// <param name="owned">The slots that its shard owned.</param>
    /// <param name="frozen">The owned slots that were frozen for a move.</param>
    public void End(SlotEpochs owned, SlotSet frozen)
    {
        Images++;
        foreach (var (slot, epoch) in owned.Entries())
        {
            if (epoch.Value >= _epochs[slot.Value] && !frozen.Contains(slot))
            {
                _epochs[slot.Value] = epoch.Value;
                _images[slot.Value] = Images;
                _chosen[slot.Value] = _current[slot.Value];
            }
        }
    }

    private readonly record struct Totals(long Records, long Bytes, UInt128 Content);
}
