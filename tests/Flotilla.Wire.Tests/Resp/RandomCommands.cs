using System.Globalization;
using System.Text;

namespace Flotilla.Wire.Tests.Resp;

/// <summary>Commands with random arguments, and the bytes that a client may send for them.</summary>
internal sealed class RandomCommands(Random random)
{
    private static readonly string[] Ignored = ["\r\n", "\n", " \t\r\n", "*0\r\n", "*-1\r\n"];

    private readonly List<byte> _bytes = [];

    /// <summary>The commands of the last stream.</summary>
    public List<byte[][]> Commands { get; } = [];

    /// <summary>Makes a new stream of one to five commands.</summary>
    public byte[] Next()
    {
        Commands.Clear();
        _bytes.Clear();
        for (var i = random.Next(1, 6); i > 0; i--)
        {
            if (random.Next(8) == 0)
            {
                Add(Ignored[random.Next(Ignored.Length)]);
            }

            var arguments = new byte[random.Next(1, random.Next(20) == 0 ? 40 : 5)][];
            for (var a = 0; a < arguments.Length; a++)
            {
                arguments[a] = Argument();
            }

            Commands.Add(arguments);
            if (random.Next(4) == 0)
            {
                AddTyped(arguments);
            }
            else
            {
                AddArray(arguments);
            }
        }

        return [.. _bytes];
    }

    /// <summary>Gives the length of the next chunk of a stream. Some streams arrive byte by byte, and some as a whole.</summary>
    public static int SubBatch(Random random, int manner, int rest) => Math.Min(rest, (manner % 4) switch
    {
        0 => 1,
        1 => random.Next(1, 8),
        2 => random.Next(1, rest + 1),
        _ => rest,
    });

    private byte[] Argument()
    {
        var bytes = new byte[random.Next(random.Next(100) switch { 0 => 3000, < 10 => 200, _ => 12 })];
        random.NextBytes(bytes);
        if (random.Next(2) == 0)
        {
            // Bytes that mean something to the reader.
            for (var i = 0; i < bytes.Length; i++)
            {
                bytes[i] = "\r\n$*1 '\"\\x"u8[bytes[i] % 10];
            }
        }

        return bytes;
    }

    private void AddArray(byte[][] arguments)
    {
        Add($"*{arguments.Length}\r\n");
        foreach (var argument in arguments)
        {
            Add($"${argument.Length}\r\n");
            _bytes.AddRange(argument);
            Add("\r\n");
        }
    }

    private void AddTyped(byte[][] arguments)
    {
        foreach (var argument in arguments)
        {
            Add(random.Next(2) == 0 ? "\"" : " \t\"");
            foreach (var b in argument)
            {
                if (b is (byte)'\n' or (byte)'"' or (byte)'\\' || random.Next(10) == 0)
                {
                    Add("\\x" + b.ToString("x2", CultureInfo.InvariantCulture));
                }
                else
                {
                    _bytes.Add(b);
                }
            }

            Add("\" ");
        }

        Add(random.Next(2) == 0 ? "\n" : "\r\n");
    }

    private void Add(string text) => _bytes.AddRange(Encoding.ASCII.GetBytes(text));
}
