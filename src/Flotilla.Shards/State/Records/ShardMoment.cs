using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// A point in a shard's history. Comparing a record's version with it shows whether the record was written later, even after the record's
/// slot has moved.
/// </summary>
/// <remarks><code>moment = modeEpoch:varint  index:varint  slots (ShardLogCodec)</code></remarks>
public sealed class ShardMoment
{
    private readonly Version _highestVersion; // the highest possible version at this moment, without a slot epoch
    private readonly SlotEpochs _slots;

    /// <summary>Reads <see cref="ScanPage.Moment"/>.</summary>
    public ShardMoment(ReadOnlyMemory<byte> encoded)
    {
        var reader = new EncodedReader<MalformedPayloadException>(encoded);
        _highestVersion = new Version(0, (uint)reader.Varint(uint.MaxValue), reader.Varint(ulong.MaxValue), ulong.MaxValue);
        _slots = reader.Slots();
    }

    /// <summary>Whether the shard served the slot of a key at this moment.</summary>
    public bool Has(ReadOnlySpan<byte> key) => _slots.Slots.Contains(Slot.Of(key));

    /// <summary>Whether a record was written after this moment. The shard must have served the record's slot at this moment.</summary>
    public bool Precedes(in Record record) => record.Version.CompareTo(HighestVersionOf(record.Key.Span)) > 0;

    /// <summary>The highest version that a key could have at this moment. The shard must have served the key's slot.</summary>
    public Version HighestVersionOf(ReadOnlySpan<byte> key) => _highestVersion with { SlotEpoch = _slots[Slot.Of(key)].Value };

    /// <summary>Encodes the present moment of a shard for some of its slots; nothing if there are none.</summary>
    internal static ReadOnlyMemory<byte> Of(StateMachine machine, SlotSet slots)
    {
        if (slots.IsEmpty)
        {
            return default;
        }

        var writer = new EncodedWriter();
        writer.Varint(machine.Epochs.State.ModeEpoch);
        writer.Varint(machine.LastApplied.Value);
        writer.Slots(machine.Ownership.Slots.Only(slots));
        return writer.Written;
    }
}
