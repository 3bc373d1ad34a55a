using System.Numerics;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Wire.Resp;

namespace Flotilla.Wire.Tests.Resp;

public sealed class RespReplyTests
{
    [Theory]
    [InlineData("+OK\r\n", "+OK")]
    [InlineData("-ERR no\r\n", "-ERR no")]
    [InlineData("!7\r\nERR\r\nno\r\n", "-ERR\r\nno")]
    [InlineData(":-5\r\n", ":-5")]
    [InlineData("$4\r\na\r\nb\r\n", "$a\r\nb")]
    [InlineData("$-1\r\n*-1\r\n_\r\n", "_ _ _")]
    [InlineData("*0\r\n%0\r\n", "*[] %[]")]
    [InlineData("*2\r\n*1\r\n:1\r\n$1\r\na\r\n:2\r\n", "*[*[:1] $a] :2")]
    [InlineData("%1\r\n+a\r\n~2\r\n#t\r\n#f\r\n>1\r\n,3.5\r\n", "%[+a ~[#1 #0]] >[,3.5]")]
    [InlineData(",inf\r\n,-inf\r\n,nan\r\n,1e-7\r\n", ",Infinity ,-Infinity ,NaN ,1E-07")]
    [InlineData("(-18446744073709551616\r\n=5\r\ntxt:a\r\n", "(-18446744073709551616 =a")]
    [InlineData("|1\r\n+ttl\r\n:9\r\n$1\r\na\r\n", "|[+ttl :9] $a")]
    [InlineData("*2\r\n|1\r\n+a\r\n|1\r\n+b\r\n:1\r\n:2\r\n|0\r\n*1\r\n:3\r\n:4\r\n", "*[|[+a |[+b :1] :2] *[:3] :4]")]
    [InlineData("*2\r\n:1\r\n", "")]
    public void Replies_of_both_versions_are_read(string bytes, string replies)
    {
        Assert.Equal(replies, Read(Encoding.Latin1.GetBytes(bytes), static rest => rest));
        Assert.Equal(replies, Read(Encoding.Latin1.GetBytes(bytes), static _ => 1));
    }

    [Theory]
    [InlineData("x\r\n", "expected a reply, got \"x\"")]
    [InlineData("\r\n", "expected a type, a value, CR and LF, got \"\\r\\n\"")]
    [InlineData("+a\rb", "expected a type, a value, CR and LF, got \"+a\\rb\"")]
    [InlineData(":1a\r\n", "got \":1a\"")]
    [InlineData("$-2\r\n", "expected a number up to 1073741824 behind '$', got \"$-2\"")]
    [InlineData("$?\r\n", "got \"$?\"")]
    [InlineData("%-1\r\n", "got \"%-1\"")]
    [InlineData("*2147483647\r\n", "got \"*2147483647\"")]
    [InlineData("$1\r\nabc", "expected CR and LF behind a string of 1 bytes, got \"bc\"")]
    [InlineData("=3\r\ntxt\r\n", "expected a format of three bytes and a colon, got \"txt\"")]
    [InlineData("#x\r\n", "got \"#x\"")]
    [InlineData(",1 \r\n", "got \",1 \"")]
    [InlineData("(1x\r\n", "got \"(1x\"")]
    public void Bad_replies_say_what_is_wrong_each_time(string bytes, string message)
    {
        using var reader = new RespReplyReader();
        Put(reader, Encoding.Latin1.GetBytes(":1\r\n" + bytes));
        Assert.True(reader.TryRead(out _));
        Assert.Contains(message, Assert.Throws<RespFormatException>(() => reader.TryRead(out _)).Message, StringComparison.Ordinal);
        Assert.Contains(message, Assert.Throws<RespFormatException>(() => reader.TryRead(out _)).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Nested_replies_have_a_limit()
    {
        var deepest = string.Concat(Enumerable.Repeat("*1\r\n", RespReplyReader.MaxDepth));
        Assert.StartsWith("*[*[", Read(Encoding.ASCII.GetBytes(deepest + ":1\r\n"), static rest => rest), StringComparison.Ordinal);
        Assert.Throws<RespFormatException>(() => Read(Encoding.ASCII.GetBytes(deepest + "*1\r\n"), static rest => rest));
    }

    [Theory]
    [InlineData(2)]
    [InlineData(3)]
    public void What_the_writer_writes_reads_back(int version)
    {
        var random = new Random(41);
        using var writer = new RespWriter { Version = version };
        for (var round = 0; round < 5000; round++)
        {
            var expected = WriteRandom(writer, random, 0);
            Assert.Equal(expected, Read(writer.Unsent.ToArray(), rest => random.Next(1, rest + 1)));
            writer.Sent(writer.Unsent.Length);
        }
    }

    [Fact]
    public void Random_bytes_throw_nothing_but_the_one_exception()
    {
        var random = new Random(42);
        for (var round = 0; round < 50_000; round++)
        {
            var bytes = new byte[random.Next(60)];
            for (var i = 0; i < bytes.Length; i++)
            {
                bytes[i] = random.Next(3) == 0 ? (byte)'\n' : "+-:$*_,#(=!%~>|019t\r"u8[random.Next(20)];
                bytes[i] = i > 0 && bytes[i - 1] == '\r' ? (byte)'\n' : bytes[i];
            }

            try
            {
                Read(bytes, static rest => rest);
            }
            catch (RespFormatException)
            {
                // What the test expects.
            }
        }
    }

    /// <summary>Writes a random reply, and returns how it must look when it is read.</summary>
    private static string WriteRandom(RespWriter writer, Random random, int depth)
    {
        var isOld = writer.Version == 2;
        var text = new string((char)random.Next('a', 'z'), random.Next(20)) + (random.Next(2) == 0 ? "" : "\r\n");
        var line = text.ReplaceLineEndings("  ");
        var number = random.NextInt64(long.MinValue, long.MaxValue) >> random.Next(64);
        var count = random.Next(4);
        switch (random.Next(depth < 4 ? 13 : 9))
        {
            case 0:
                writer.WriteSimpleString(Encoding.ASCII.GetBytes(text));
                return $"+{line}";
            case 1:
                writer.WriteError(text);
                return $"-{line}";
            case 2:
                writer.WriteInteger(number);
                return $":{number}";
            case 3:
                writer.WriteBulkString(text);
                return $"${text}";
            case 4:
                writer.WriteNull();
                return "_";
            case 5:
                writer.WriteDouble(number / 8.0);
                return isOld ? $"${DoubleText.Of(number / 8.0)}" : $",{number / 8.0}";
            case 6:
                writer.WriteBoolean(count > 1);
                return $"{(isOld ? ':' : '#')}{(count > 1 ? 1 : 0)}";
            case 7:
                var big = BigInteger.Pow(number, count);
                writer.WriteBigNumber(big);
                return $"{(isOld ? '$' : '(')}{big}";
            case 8:
                writer.WriteVerbatimString("mkd"u8, Encoding.ASCII.GetBytes(text));
                return $"{(isOld ? '$' : '=')}{text}";
            case 9:
                writer.WriteArrayHeader(count);
                return $"*{WriteItems(writer, random, depth, count)}";
            case 10:
                writer.WriteMapHeader(count);
                return $"{(isOld ? '*' : '%')}{WriteItems(writer, random, depth, count * 2)}";
            case 11:
                writer.WriteSetHeader(count);
                return $"{(isOld ? '*' : '~')}{WriteItems(writer, random, depth, count)}";
            default:
                writer.WritePushHeader(count);
                return $"{(isOld ? '*' : '>')}{WriteItems(writer, random, depth, count)}";
        }
    }

    private static string WriteItems(RespWriter writer, Random random, int depth, int count) =>
        $"[{string.Join(' ', Enumerable.Range(0, count).Select(_ => WriteRandom(writer, random, depth + 1)))}]";

    private static string Read(byte[] bytes, Func<int, int> chunkLength)
    {
        using var reader = new RespReplyReader();
        var replies = new List<RespReply>();
        for (var at = 0; at < bytes.Length;)
        {
            var length = chunkLength(bytes.Length - at);
            Put(reader, bytes.AsSpan(at, length));
            at += length;
            while (reader.TryRead(out var reply))
            {
                replies.Add(reply);
            }
        }

        return string.Join(' ', replies);
    }

    private static void Put(RespReplyReader reader, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(reader.FreeSpace(bytes.Length).Span);
        reader.Took(bytes.Length);
    }
}
