using System.Numerics;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Wire.Resp;

namespace Flotilla.Wire.Tests.Resp;

public sealed class RespWriterTests
{
    private static readonly (string Version2, string Version3, Action<RespWriter> Write)[] Replies =
    [
        ("+OK\r\n", "+OK\r\n", static w => w.WriteSimpleString("OK"u8)),
        ("+a  b\r\n", "+a  b\r\n", static w => w.WriteSimpleString("a\r\nb"u8)),
        ("-ERR a  b é\r\n", "-ERR a  b é\r\n", static w => w.WriteError("ERR a\r\nb é")),
        (":-9223372036854775808\r\n", ":-9223372036854775808\r\n", static w => w.WriteInteger(long.MinValue)),
        ("$4\r\na\r\nb\r\n", "$4\r\na\r\nb\r\n", static w => w.WriteBulkString("a\r\nb"u8)),
        ("$0\r\n\r\n", "$0\r\n\r\n", static w => w.WriteBulkString(default(ReadOnlySpan<byte>))),
        ("$2\r\né\r\n", "$2\r\né\r\n", static w => w.WriteBulkString("é")),
        ("$-1\r\n", "_\r\n", static w => w.WriteNull()),
        ("*-1\r\n", "_\r\n", static w => w.WriteNullArray()),
        ("*3\r\n", "*3\r\n", static w => w.WriteArrayHeader(3)),
        ("*6\r\n", "%3\r\n", static w => w.WriteMapHeader(3)),
        ("*3\r\n", "~3\r\n", static w => w.WriteSetHeader(3)),
        ("*3\r\n", ">3\r\n", static w => w.WritePushHeader(3)),
        ("$3\r\n3.5\r\n", ",3.5\r\n", static w => w.WriteDouble(3.5)),
        (":1\r\n", "#t\r\n", static w => w.WriteBoolean(true)),
        (":0\r\n", "#f\r\n", static w => w.WriteBoolean(false)),
        ("$4\r\na\r\nb\r\n", "=8\r\ntxt:a\r\nb\r\n", static w => w.WriteVerbatimString("txt"u8, "a\r\nb"u8)),
        ("$20\r\n18446744073709551616\r\n", "(18446744073709551616\r\n", static w => w.WriteBigNumber(BigInteger.Pow(2, 64))),
    ];

    [Fact]
    public void Each_version_has_its_form()
    {
        using var writer = new RespWriter();
        foreach (var (version2, version3, write) in Replies)
        {
            writer.Version = 2;
            write(writer);
            Assert.Equal(version2, Take(writer));
            writer.Version = 3;
            write(writer);
            Assert.Equal(version3, Take(writer));
        }
    }

    [Theory]
    [InlineData(0, "0")]
    [InlineData(-0.0, "-0")]
    [InlineData(3.1, "3.1")]
    [InlineData(-17.25, "-17.25")]
    [InlineData(0.1, "0.1")]
    [InlineData(0.00001, "0.00001")]
    [InlineData(0.000001234, "1.234e-6")]
    [InlineData(0.0012345678901234, "0.0012345678901234")]
    [InlineData(1.5e-9, "1.5e-9")]
    [InlineData(5e-324, "5e-324")]
    [InlineData(1e17, "100000000000000000")]
    [InlineData(1e18, "1000000000000000000")]
    [InlineData(1e19, "1e+19")]
    [InlineData(1.2345678901234567e19, "12345678901234567000")]
    [InlineData(-1.7976931348623157e308, "-1.7976931348623157e+308")]
    [InlineData(double.PositiveInfinity, "inf")]
    [InlineData(double.NegativeInfinity, "-inf")]
    [InlineData(double.NaN, "nan")]
    public void Doubles_are_printed_as_Redis_prints_them(double value, string text)
    {
        using var writer = new RespWriter { Version = 3 };
        writer.WriteDouble(value);
        Assert.Equal($",{text}\r\n", Take(writer));
    }

    [Fact]
    public void Doubles_read_back_as_the_same_number()
    {
        var random = new Random(31);
        for (var i = 0; i < 100_000; i++)
        {
            // Half of them have usual sizes.
            var value = BitConverter.Int64BitsToDouble(random.NextInt64(long.MinValue, long.MaxValue));
            value = i % 2 == 0 ? value : Math.Round(random.NextDouble() * 1000, i % 15) * Math.Pow(10, random.Next(-12, 25));
            var printed = DoubleText.Of(value);
            Assert.True(double.IsFinite(value) ? double.Parse(printed) == value : printed is "nan", printed);
        }
    }

    [Fact]
    public void What_is_sent_in_parts_arrives_whole()
    {
        using var writer = new RespWriter();
        var random = new Random(32);
        var sent = new StringBuilder();
        var expected = new StringBuilder();
        for (var i = 0; i < 10_000; i++)
        {
            writer.WriteInteger(i);
            expected.Append(':').Append(i).Append("\r\n");
            var part = random.Next(writer.Unsent.Length + 1);
            sent.Append(Encoding.ASCII.GetString(writer.Unsent.Span[..part]));
            writer.Sent(part);
        }

        sent.Append(Take(writer));
        Assert.Equal(expected.ToString(), sent.ToString());
        Assert.Throws<ArgumentOutOfRangeException>(() => writer.Sent(1));
    }

    [Fact]
    public void Wrong_arguments_are_refused_and_write_nothing()
    {
        using var writer = new RespWriter();
        Assert.Throws<ArgumentOutOfRangeException>(() => writer.Version = 4);
        Assert.Throws<ArgumentOutOfRangeException>(() => writer.WriteMapHeader(-1));
        Assert.Throws<ArgumentException>(() => writer.WriteVerbatimString("text"u8, default));
        Assert.Equal(0, writer.Unsent.Length);
    }

    private static string Take(RespWriter writer)
    {
        var text = Encoding.UTF8.GetString(writer.Unsent.Span);
        writer.Sent(writer.Unsent.Length);
        Assert.Equal(0, writer.Unsent.Length);
        return text;
    }
}
