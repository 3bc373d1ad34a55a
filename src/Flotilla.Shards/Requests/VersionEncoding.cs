using Flotilla.Primitives;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests;

/// <summary>Writes and reads a record version as four varints. The descriptions of formats call this element <c>version</c>.</summary>
internal static class VersionEncoding
{
    public static int SizeOf(Version v) =>
        Encoded.VarintSize(v.SlotEpoch) + Encoded.VarintSize(v.ModeEpoch) + Encoded.VarintSize(v.Counter) + Encoded.VarintSize(v.Sub);

    public static int Write(Span<byte> to, int at, Version v)
    {
        at = Encoded.WriteVarint(to, at, v.SlotEpoch);
        at = Encoded.WriteVarint(to, at, v.ModeEpoch);
        at = Encoded.WriteVarint(to, at, v.Counter);
        return Encoded.WriteVarint(to, at, v.Sub);
    }

    public static void Version(this EncodedWriter writer, Version version)
    {
        writer.Varint(version.SlotEpoch);
        writer.Varint(version.ModeEpoch);
        writer.Varint(version.Counter);
        writer.Varint(version.Sub);
    }

    public static Version Version<T>(this ref EncodedReader<T> reader)
        where T : IMalformed =>
        new(
            (uint)reader.Varint(uint.MaxValue), (uint)reader.Varint(uint.MaxValue),
            reader.Varint(ulong.MaxValue), reader.Varint(ulong.MaxValue));
}
