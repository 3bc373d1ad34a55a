using System.Text;
using Flotilla.Wire.Resp;

namespace Flotilla.Wire.Tests.Resp;

public sealed class RespReaderTests
{
    private const string Ping = "*1\r\n$4\r\nPING\r\n";

    [Fact]
    public void A_command_can_be_dropped_at_any_byte_behind_its_name_and_the_next_one_is_read()
    {
        const string name = "*4\r\n$3\r\nSET\r\n";
        var bytes = Encoding.ASCII.GetBytes($"{name}$0\r\n\r\n${Ping.Length}\r\n{Ping}\r\n$2\r\nNX\r\n{Ping}");
        for (var cut = name.Length; cut < bytes.Length - Ping.Length; cut++)
        {
            using var reader = new RespReader(new RespLimits());
            for (var i = 0; i < bytes.Length; i++)
            {
                reader.FreeSpace(1).Span[0] = bytes[i];
                reader.Took(1);
                Assert.Equal(i + 1 == bytes.Length, reader.TryRead(out var command));
                if (i + 1 == cut)
                {
                    Assert.True(reader.TryDrop(out command));
                    Assert.Equal("SET", Encoding.ASCII.GetString(command[0].Span));
                }

                Assert.True(i + 1 < cut || i >= bytes.Length - Ping.Length || reader.Waiting <= 4);
            }
        }
    }

    [Theory]
    [InlineData(Ping, "[PING]")]
    [InlineData("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\na\r\nb\0\r\n" + Ping, "[SET|k|a\r\nb\0][PING]")]
    [InlineData("*2\r\n$3\r\nGET\r\n$0\r\n\r\n", "[GET|]")]
    [InlineData("\r\n\n*0\r\n*-1\r\n*-5\r\n" + Ping, "[PING]")]
    [InlineData("PING\r\nPING\n  get \t a  \r\n", "[PING][PING][get|a]")]
    [InlineData("*1\r\n$4\r\nPIN", "")]
    [InlineData("*1\r\nx4", "")]
    [InlineData("PING", "")]
    public void Commands_are_read_as_Redis_reads_them(string bytes, string commands) => Assert.Equal(commands, Read(bytes));

    [Theory]
    [InlineData("""echo "\x41\x4g\n\r\t\b\a\q\\\"" """, "[echo|Ax4g\n\r\t\b\aq\\\"]")]
    [InlineData("""echo 'a\'b\n"' """, """[echo|a'b\n"]""")]
    [InlineData("""echo a"b c" '' "" """, "[echo|ab c||]")]
    [InlineData("echo \"a\"\vb\u000bc \fd", "[echo|a|b\vc|d]")]
    [InlineData("echo a\rb\r", "[echo|a|b]")]
    [InlineData("\"\"", "[]")]
    public void Typed_commands_are_split_as_Redis_splits_them(string line, string commands) => Assert.Equal(commands, Read(line + "\n"));

    [Theory]
    [InlineData("*1\r\nx4\r\n", "expected '$', got 'x'")]
    [InlineData("*1\r\n\r\n$4\r\n", "expected '$', got ' '")]
    [InlineData("*1\r\n\nx\r\n", "expected '$', got ' '")]
    [InlineData("*\r\n", "invalid multibulk length")]
    [InlineData("*01\r\n", "invalid multibulk length")]
    [InlineData("*+1\r\n", "invalid multibulk length")]
    [InlineData("*-0\r\n", "invalid multibulk length")]
    [InlineData("*1\n$4\r\nPING\r\n", "invalid multibulk length")]
    [InlineData("*1\rX", "invalid multibulk length")]
    [InlineData("*2147483648\r\n", "invalid multibulk length")]
    [InlineData("*99999999999999999999999\r\n", "invalid multibulk length")]
    [InlineData("*1\r\n$-1\r\n", "invalid bulk length")]
    [InlineData("*1\r\n$04\r\n", "invalid bulk length")]
    [InlineData("*1\r\n$\r\n", "invalid bulk length")]
    [InlineData("*1\r\n$536870913\r\n", "invalid bulk length")]
    [InlineData("*1\r\n$3\r\nabcde\r\n", "invalid bulk length")]
    [InlineData("echo \"a\n", "unbalanced quotes in request")]
    [InlineData("echo \"a\\\n", "unbalanced quotes in request")]
    [InlineData("echo 'a\n", "unbalanced quotes in request")]
    [InlineData("echo \"a\"b\n", "unbalanced quotes in request")]
    public void Errors_have_the_words_of_Redis_and_stay(string bytes, string error)
    {
        using var reader = new RespReader(RespLimits.Authenticated);
        Assert.Equal("[PING]", Read(reader, Ping + bytes));
        Assert.Equal($"Protocol error: {error}", reader.Error);
        Assert.Equal("", Read(reader, Ping + "*x\r\n"));
        Assert.Equal($"Protocol error: {error}", reader.Error);
    }

    [Theory]
    [InlineData("", "too big inline request")]
    [InlineData("*", "too big mbulk count string")]
    [InlineData("*1\r\n$", "too big bulk count string")]
    public void A_line_has_at_most_64_KiB(string start, string error)
    {
        using var reader = new RespReader(RespLimits.Authenticated);
        var before = start.LastIndexOf('\n') + 1;
        Assert.Equal("", Read(reader, start.PadRight(before + RespReader.MaxLineBytes, '1')));
        Assert.Null(reader.Error);
        Assert.Equal("", Read(reader, "1"));
        Assert.Equal($"Protocol error: {error}", reader.Error);
    }

    [Theory]
    [InlineData("*11\r\n", "unauthenticated multibulk length")]
    [InlineData("*3000000000\r\n", "invalid multibulk length")]
    [InlineData("*1\r\n$16385\r\n", "unauthenticated bulk length")]
    [InlineData("*1\r\n$536870913\r\n", "invalid bulk length")]
    [InlineData("1 2 3 4 5 6 7 8 9 10 11\n", "unauthenticated multibulk length")]
    public void A_client_that_has_not_authenticated_may_send_less(string bytes, string error)
    {
        using var reader = new RespReader(RespLimits.Unauthenticated);
        Assert.Equal("", Read(reader, bytes));
        Assert.Equal($"Protocol error: {error}", reader.Error);
    }

    [Fact]
    public void New_limits_hold_for_commands_that_arrived_already()
    {
        using var reader = new RespReader(RespLimits.Unauthenticated);
        Put(reader, "AUTH secret\r\n*2\r\n$3\r\nGET\r\n$20000\r\n" + new string('k', 20_000) + "\r\n");
        Assert.True(reader.TryRead(out _));
        reader.Limits = RespLimits.Authenticated;
        Assert.True(reader.TryRead(out var command));
        Assert.Equal(20_000, command[1].Length);
    }

    [Theory]
    [InlineData("*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n", "[a|b|c]", null)]
    [InlineData("*4\r\n", "", "Protocol error: invalid multibulk length")]
    [InlineData("*1\r\n$11\r\n", "", "Protocol error: invalid bulk length")]
    [InlineData("a b c\na b c d\n", "[a|b|c]", "Protocol error: invalid multibulk length")]
    [InlineData("a1234567890\n", "", "Protocol error: invalid bulk length")]
    [InlineData("a a                                      \n", "", "Protocol error: too big inline request")]
    [InlineData("*3\r\n$10\r\n0123456789\r\n$10\r\n0123456789\r\n$1\r\n", "", "Protocol error: too big request")]
    public void Limits_hold(string bytes, string commands, string? error)
    {
        using var reader = new RespReader(new RespLimits { MaxArguments = 3, MaxArgumentBytes = 10, MaxCommandBytes = 40 });
        Assert.Equal(commands, Read(reader, bytes));
        Assert.Equal(error, reader.Error);
    }

    [Fact]
    public void Announced_bytes_take_no_memory()
    {
        Assert.Equal("", Read("*1000000\r\n$500000000\r\n")); // Fills the pool.
        var before = GC.GetAllocatedBytesForCurrentThread();
        Assert.Equal("", Read("*1000000\r\n$500000000\r\n"));
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 2000);
    }

    // Would take minutes if any byte were looked at or moved again each time.
    [Fact]
    public void A_large_value_may_arrive_byte_by_byte()
    {
        using var reader = new RespReader(RespLimits.Authenticated);
        var value = new string('\r', 1 << 20);
        var bytes = Encoding.Latin1.GetBytes($"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${value.Length}\r\n{value}\r\n");
        RespCommand command = default;
        for (var i = 0; i < bytes.Length; i++)
        {
            reader.FreeSpace(1).Span[0] = bytes[i];
            reader.Took(1);
            Assert.True(reader.TryRead(out command) == (i == bytes.Length - 1));
        }

        Assert.Equal(value.Length, command[2].Length);
        Assert.False(reader.TryRead(out _));
        Assert.InRange(reader.FreeSpace(1).Length, 1, 1024); // The large buffer is gone.
    }

    [Fact]
    public void Arguments_stay_valid()
    {
        using var reader = new RespReader(RespLimits.Authenticated);
        Put(reader, "set k v\n" + Ping + Ping);
        Assert.True(reader.TryRead(out var first));
        var value = first[2];
        Assert.Equal("[PING][PING]", Read(reader, ""));
        Assert.Equal("get", Encoding.Latin1.GetString(Only(reader, "get k\n")[0].Span));
        Assert.Equal("v"u8, value.Span);
        Assert.Equal("k"u8, first[1].Span);
        Assert.Throws<ArgumentOutOfRangeException>(() => first[3]);
    }

    private static RespCommand Only(RespReader reader, string bytes)
    {
        Put(reader, bytes);
        Assert.True(reader.TryRead(out var command));
        return command;
    }

    private static string Read(string bytes)
    {
        using var reader = new RespReader(RespLimits.Authenticated);
        var commands = Read(reader, bytes);
        Assert.Null(reader.Error);
        return commands;
    }

    private static string Read(RespReader reader, string bytes)
    {
        Put(reader, bytes);
        var text = new StringBuilder();
        while (reader.TryRead(out var command))
        {
            text.Append('[');
            for (var i = 0; i < command.Count; i++)
            {
                text.Append(i == 0 ? "" : "|").Append(Encoding.Latin1.GetString(command[i].Span));
            }

            text.Append(']');
        }

        return text.ToString();
    }

    private static void Put(RespReader reader, string bytes)
    {
        var space = reader.FreeSpace(Math.Max(1, bytes.Length));
        reader.Took(Encoding.Latin1.GetBytes(bytes, space.Span));
    }
}
