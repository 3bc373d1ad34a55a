using System.Buffers.Binary;
using Flotilla.Topology;
using Flotilla.Wire.Protos;
using Google.Protobuf;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>Flips bits in the chunks of streams and in the messages of moves, on their way between two nodes.</summary>
/// <remarks>It finds them among the bytes of a connection by their shape: a field of bytes, and then one with its checksum.</remarks>
internal sealed class ChunkDamage(WholeRun run)
{
    private const int DamagesOneIn = 40;

    private static readonly Shape[] Shapes =
    [
        new("stream", InstallSnapshot.DataFieldNumber, InstallSnapshot.CrcFieldNumber),
        new("move", Handoff.MessageFieldNumber, Handoff.CrcFieldNumber),
    ];

    /// <summary>May change the bytes of a packet.</summary>
    public void Tamper(byte[] packet)
    {
        for (var at = 0; at < packet.Length && !run.FaultsAreOver; at++)
        {
            foreach (var shape in Shapes)
            {
                if (shape.ChunkAt(packet.AsSpan(at)) is { IsEmpty: false } chunk && run.Random.Next(DamagesOneIn) == 0)
                {
                    run.Count($"damaged chunk of a {shape.Transfer}");
                    run.World.Say($"FAULT damaged chunk of a {shape.Transfer}");
                    chunk[run.Random.Next(chunk.Length)] ^= (byte)(1 << run.Random.Next(8));
                }
            }
        }
    }

    private sealed record Shape(string Transfer, int DataField, int CrcField)
    {
        /// <summary>The data, if the bytes begin with this shape; otherwise empty.</summary>
        public Span<byte> ChunkAt(Span<byte> bytes)
        {
            if (bytes[0] != WireFormat.MakeTag(DataField, WireFormat.WireType.LengthDelimited))
            {
                return [];
            }

            var (start, length) = ReadLength(bytes);
            if (start + length + 1 + sizeof(uint) > bytes.Length)
            {
                return [];
            }

            var data = bytes.Slice(start, length);
            var rest = bytes[(start + length)..];
            var hasChecksum = rest[0] == WireFormat.MakeTag(CrcField, WireFormat.WireType.Fixed32)
                && BinaryPrimitives.ReadUInt32LittleEndian(rest[1..]) == Crc32C.Compute(0, data);
            return hasChecksum ? data : [];
        }

        // The varint after the tag. No chunk needs more than three bytes for it.
        private static (int Start, int Length) ReadLength(Span<byte> bytes)
        {
            var length = 0;
            for (var at = 1; at < Math.Min(bytes.Length, 4); at++)
            {
                length |= (bytes[at] & 0x7F) << (7 * (at - 1));
                if (bytes[at] < 0x80)
                {
                    return (at + 1, length);
                }
            }

            return (bytes.Length, 0);
        }
    }
}
