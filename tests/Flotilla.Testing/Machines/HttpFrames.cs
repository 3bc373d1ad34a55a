using System.Buffers.Binary;
using System.Text;
using Flotilla.Machines.Sockets;

namespace Flotilla.Testing.Machines;

/// <summary>
/// HTTP in the simulator, where Kestrel and .NET's client don't run. Each request has a connection of its own. Each direction has a head,
/// parts of the body, and an end with the trailers. A frame is its kind, four bytes of length, and that many bytes.
/// </summary>
internal static class HttpFrames
{
    public const byte Head = 1;
    public const byte Body = 2;
    public const byte End = 3;

    /// <summary>The bytes of a head or an end.</summary>
    public static byte[] Encode(IEnumerable<(string Name, string? Value)> fields) =>
        Encoding.UTF8.GetBytes(string.Concat(fields.Select(static field => $"{field.Name} {field.Value}\n")));

    /// <summary>The fields of a head or an end.</summary>
    public static (string Name, string Value)[] Decode(byte[] bytes) =>
    [
        .. Encoding.UTF8.GetString(bytes).Split('\n', StringSplitOptions.RemoveEmptyEntries)
            .Select(static line => line.Split(' ', 2)).Select(static words => (words[0], words[1])),
    ];

    /// <summary>A whole frame.</summary>
    public static byte[] Frame(byte kind, ReadOnlySpan<byte> bytes) => [kind, .. BitConverter.GetBytes(bytes.Length), .. bytes];

    /// <exception cref="IOException">The connection has ended, or speaks something else.</exception>
    public static async Task<(byte Kind, byte[] Bytes)> ReadAsync(LoopSocket socket)
    {
        var head = await ReadAsync(socket, 1 + sizeof(int));
        return head[0] is Head or Body or End
            ? (head[0], await ReadAsync(socket, BinaryPrimitives.ReadInt32LittleEndian(head.AsSpan(1))))
            : throw new IOException("The other side does not speak HTTP.");
    }

    private static async Task<byte[]> ReadAsync(LoopSocket socket, int length)
    {
        var bytes = new byte[length];
        for (var at = 0; at < length;)
        {
            at += await socket.ReadAsync(bytes.AsMemory(at)) is > 0 and var count ? count : throw new IOException("The connection ended.");
        }

        return bytes;
    }
}
