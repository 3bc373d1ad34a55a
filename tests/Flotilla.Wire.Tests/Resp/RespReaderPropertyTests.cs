using Flotilla.Testing;
using Flotilla.Wire.Resp;

namespace Flotilla.Wire.Tests.Resp;

public sealed class RespReaderPropertyTests
{
    private static int Inputs => Soak.IsOn ? 2_000_000 : 20_000;

    [Fact]
    public void A_stream_gives_the_same_commands_wherever_it_is_split()
    {
        var random = new Random(21);
        var source = new RandomCommands(random);
        using var reader = new RespReader(RespLimits.Authenticated);
        for (var input = 0; input < Inputs; input++)
        {
            var bytes = source.Next();
            var read = 0;
            for (var at = 0; at < bytes.Length;)
            {
                at += Put(reader, bytes.AsSpan(at, RandomCommands.SubBatch(random, input, bytes.Length - at)));
                while (reader.TryRead(out var command))
                {
                    Assert.True(read < source.Commands.Count && IsSame(source.Commands[read], command), $"input {input}, command {read}");
                    read++;
                }
            }

            Assert.True(read == source.Commands.Count && reader.Error is null, $"input {input}: {read} commands, {reader.Error}");
        }
    }

    [Fact]
    public void Broken_streams_give_the_same_error_wherever_they_are_split_and_take_little_memory()
    {
        var random = new Random(22);
        var source = new RandomCommands(random);
        var limits = new RespLimits { MaxArguments = 30, MaxArgumentBytes = 1000, MaxCommandBytes = 2000 };
        var errors = new HashSet<string>(StringComparer.Ordinal);
        for (var input = 0; input < Inputs; input++)
        {
            var bytes = Break(source.Next(), random);
            var whole = ReadAll(bytes, limits, random, 3);
            var before = GC.GetAllocatedBytesForCurrentThread();
            var cut = ReadAll(bytes, limits, random, input);
            var allocated = GC.GetAllocatedBytesForCurrentThread() - before;

            Assert.True(whole == cut, $"input {input}: {whole} as a whole, {cut} in chunks: {Convert.ToHexString(bytes)}");
            // The smallest command has two bytes, and takes an array of its own. The pool's arrays may be new.
            Assert.True(allocated <= (16 * bytes.Length) + 20_000, $"input {input}: {bytes.Length} bytes took {allocated}");
            errors.Add(cut.Error ?? "");
        }

        // The mutations reach every kind of error but those of very long lines.
        Assert.True(errors.Count > 10, string.Join('\n', errors));
    }

    private static (int Commands, string? Error) ReadAll(byte[] bytes, RespLimits limits, Random random, int manner)
    {
        using var reader = new RespReader(limits);
        var commands = 0;
        for (var at = 0; at < bytes.Length && reader.Error is null;)
        {
            at += Put(reader, bytes.AsSpan(at, RandomCommands.SubBatch(random, manner, bytes.Length - at)));
            while (reader.TryRead(out _))
            {
                commands++;
            }
        }

        return (commands, reader.Error);
    }

    private static byte[] Break(byte[] bytes, Random random)
    {
        for (var i = random.Next(1, 4); i > 0; i--)
        {
            var at = random.Next(bytes.Length);
            switch (random.Next(4))
            {
                case 0:
                    bytes[at] = (byte)random.Next(256);
                    break;
                case 1:
                    bytes[at] = "*$\r\n-0129\"' "u8[random.Next(12)];
                    break;
                case 2 when bytes.Length > 1:
                    bytes = [.. bytes[..at], .. bytes[(at + 1)..]];
                    break;
                default:
                    bytes = [.. bytes[..at], .. "*1000000\r\n$500000000\r\n"u8[random.Next(22)..], .. bytes[at..]];
                    break;
            }
        }

        return bytes;
    }

    private static int Put(RespReader reader, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(reader.FreeSpace(bytes.Length).Span);
        reader.Took(bytes.Length);
        return bytes.Length;
    }

    private static bool IsSame(byte[][] expected, RespCommand command)
    {
        var isSame = expected.Length == command.Count;
        for (var i = 0; isSame && i < expected.Length; i++)
        {
            isSame = command[i].Span.SequenceEqual(expected[i]);
        }

        return isSame;
    }
}
