using Flotilla.Topology;

namespace Flotilla.Shards.State.Scripting;

/// <summary>
/// A number for some of the slots. Every write uses one, and finds it with a single access to RAM, where a dictionary needs two. The array
/// is allocated in parts, since a node may have hundreds of shards with few slots each.
/// </summary>
internal sealed class SlotNumbers
{
    private const int SlotsPerPart = 64;

    private readonly ulong?[]?[] _parts = new ulong?[Slot.Count / SlotsPerPart][];

    /// <summary>The number of a slot; 0 if none was set.</summary>
    public ulong Of(Slot slot) => _parts[slot.Value / SlotsPerPart]?[slot.Value % SlotsPerPart] ?? 0;

    public void Set(Slot slot, ulong number)
    {
        var part = _parts[slot.Value / SlotsPerPart] ??= new ulong?[SlotsPerPart];
        part[slot.Value % SlotsPerPart] = number;
    }

    /// <summary>The numbers that were set, by ascending slot.</summary>
    public IEnumerable<(Slot Slot, ulong Number)> InOrder()
    {
        for (var slot = 0; slot < Slot.Count; slot++)
        {
            if (_parts[slot / SlotsPerPart]?[slot % SlotsPerPart] is { } number)
            {
                yield return (new Slot((ushort)slot), number);
            }
        }
    }
}
