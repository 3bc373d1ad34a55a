using System.Runtime.InteropServices;

namespace Flotilla.Data;

/// <summary>Compares keys or names by their bytes.</summary>
public sealed class SameBytes
    : IEqualityComparer<ReadOnlyMemory<byte>>, IAlternateEqualityComparer<ReadOnlySpan<byte>, ReadOnlyMemory<byte>>
{
    private static readonly ulong Seed = RandomWord(1);
    private static readonly ulong Secret = RandomWord(2);

    /// <summary>The shared instance. The comparer is stateless.</summary>
    public static SameBytes Instance { get; } = new();

    /// <inheritdoc/>
    public bool Equals(ReadOnlyMemory<byte> x, ReadOnlyMemory<byte> y) => x.Span.SequenceEqual(y.Span);

    /// <inheritdoc/>
    public bool Equals(ReadOnlySpan<byte> alternate, ReadOnlyMemory<byte> other) => alternate.SequenceEqual(other.Span);

    /// <inheritdoc/>
    public ReadOnlyMemory<byte> Create(ReadOnlySpan<byte> alternate) => alternate.ToArray();

    /// <inheritdoc/>
    public int GetHashCode(ReadOnlyMemory<byte> obj) => GetHashCode(obj.Span);

    /// <summary>Mixes in 16 bytes with each multiplication, as wyhash does. The result differs between processes.</summary>
    public int GetHashCode(ReadOnlySpan<byte> alternate)
    {
        const int blockBytes = 2 * sizeof(ulong);
        var hash = Seed;
        var rest = alternate;
        for (; rest.Length > blockBytes; rest = rest[blockBytes..])
        {
            hash = Mix(hash, MemoryMarshal.Read<ulong>(rest), MemoryMarshal.Read<ulong>(rest[sizeof(ulong)..]));
        }

        // The last two words may overlap each other, and the previous block.
        var last = alternate[Math.Max(0, alternate.Length - blockBytes)..];
        hash = last.Length switch
        {
            >= sizeof(ulong) => Mix(hash, MemoryMarshal.Read<ulong>(last), MemoryMarshal.Read<ulong>(last[^sizeof(ulong)..])),
            >= sizeof(uint) => Mix(hash, MemoryMarshal.Read<uint>(last), MemoryMarshal.Read<uint>(last[^sizeof(uint)..])),
            > 0 => Mix(hash, ((ulong)last[0] << 8) | last[last.Length / 2], last[^1]),
            _ => hash,
        };
        return (int)Mix(hash, (ulong)alternate.Length, 0);
    }

    private static ulong Mix(ulong hash, ulong first, ulong second)
    {
        var high = Math.BigMul(first ^ Secret, second ^ hash, out var low);
        return high ^ low;
    }

#pragma warning disable RS0030 // The order of a table does not depend on the seed. Clients must not be able to cause collisions.
    private static ulong RandomWord(int number) => ((ulong)HashCode.Combine(number, 0) << 32) | (uint)HashCode.Combine(number, 1);
#pragma warning restore RS0030
}
