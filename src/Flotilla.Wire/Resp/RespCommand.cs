using System.Buffers.Binary;

namespace Flotilla.Wire.Resp;

/// <summary>
/// A command of a client: its name and the other arguments. The arguments are copied into one array, so they stay valid
/// after the connection's buffer is reused. A reference to one argument keeps the whole array alive.
/// </summary>
public readonly struct RespCommand
{
    // The bytes of all arguments, followed by a table with the end offset of each argument (four bytes each).
    private readonly byte[]? _bytes;

    private RespCommand(byte[] bytes, int count)
    {
        _bytes = bytes;
        Count = count;
    }

    /// <summary>How many arguments it has, the name included: at least one, and none in a default value.</summary>
    public int Count { get; }

    /// <summary>The memory that it takes, in bytes.</summary>
    public int Bytes => _bytes?.Length ?? 0;

    /// <summary>An argument. The first one is the command's name.</summary>
    public ReadOnlyMemory<byte> this[int index]
    {
        get
        {
            ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((uint)index, (uint)Count, nameof(index));
            var start = index == 0 ? 0 : End(index - 1);
            return new ReadOnlyMemory<byte>(_bytes, start, End(index) - start);
        }
    }

    /// <summary>Copies the arguments, which are at these places in the bytes.</summary>
    internal static RespCommand Copy(ReadOnlySpan<byte> from, ReadOnlySpan<ArgumentRange> ranges)
    {
        var length = 0;
        foreach (var range in ranges)
        {
            length += range.Length;
        }

        var bytes = GC.AllocateUninitializedArray<byte>(length + (ranges.Length * sizeof(int)));
        var ends = bytes.AsSpan(length);
        var end = 0;
        foreach (var range in ranges)
        {
            from.Slice(range.Start, range.Length).CopyTo(bytes.AsSpan(end));
            end += range.Length;
            BinaryPrimitives.WriteInt32LittleEndian(ends, end);
            ends = ends[sizeof(int)..];
        }

        return new RespCommand(bytes, ranges.Length);
    }

    private int End(int index)
    {
        var tableStart = _bytes!.Length - (Count * sizeof(int));
        return BinaryPrimitives.ReadInt32LittleEndian(_bytes.AsSpan(tableStart + (index * sizeof(int))));
    }
}

/// <summary>Where an argument is, counted from the command's first byte.</summary>
internal readonly record struct ArgumentRange(int Start, int Length);
