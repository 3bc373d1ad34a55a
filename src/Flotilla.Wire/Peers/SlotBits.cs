using Flotilla.Topology;
using Google.Protobuf;

namespace Flotilla.Wire.Peers;

/// <summary>Encodes a set of hash slots as a bitmap of 2 KiB, with one bit for each slot. The empty set is encoded as no bytes.</summary>
internal static class SlotBits
{
    public static ByteString Of(SlotSet? slots) =>
        slots is null || slots.IsEmpty ? ByteString.Empty : UnsafeByteOperations.UnsafeWrap(slots.Bitmap());

    public static SlotSet Read(ByteString bits)
    {
        Check.That(bits.Length is 0 or SlotSet.BitmapBytes, "a page does not say of which slots it speaks");
        return bits.IsEmpty ? SlotSet.Empty : SlotSet.OfBitmap(bits.Span);
    }
}
