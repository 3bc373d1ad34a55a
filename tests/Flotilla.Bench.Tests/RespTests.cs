using System.Buffers;
using System.Text;
using Flotilla.Bench.Loads;

namespace Flotilla.Bench.Tests;

/// <summary>The commands that a load sends, and how it counts their replies.</summary>
public sealed class RespTests
{
    [Fact]
    public void A_template_gets_its_numbers()
    {
        var output = new ArrayBufferWriter<byte>();
        new RespTemplate("SET k:<i> <1>-<i>!").Write(output, copy: 42);
        Assert.Equal(
            "*3\r\n$3\r\nSET\r\n$14\r\nk:000000000042\r\n$26\r\n000000000000-000000000042!\r\n",
            Encoding.ASCII.GetString(output.WrittenSpan));
    }

    [Fact]
    public void A_scattered_load_has_each_number_once()
    {
        var commands = Commands.ForEach("DEL <i>", 1000) with { IsScattered = true };
        var numbers = Enumerable.Range(0, 1000).Select(position => (int)commands.NumberAt(position)).ToArray();
        Assert.NotEqual(Enumerable.Range(0, 1000), numbers);
        Assert.Equal(Enumerable.Range(0, 1000), numbers.Order());
    }

    [Fact]
    public void Replies_are_counted_wherever_their_bytes_are_split()
    {
        var bytes = "+OK\r\n-ERR no\r\n$-1\r\n:-1\r\n*2\r\n*0\r\n$5\r\n\r\n-\r\n\r\n"u8;
        var replies = new RespReplies();
        for (var cut = 0; cut < bytes.Length; cut++)
        {
            replies.Expect(5);
            var rest = replies.Take(bytes[..cut]);
            Assert.False(replies.AreComplete);
            Assert.True(replies.Take(bytes[(cut - rest.Length)..]).IsEmpty);
            Assert.True(replies.AreComplete);
            Assert.Equal(2, replies.Errors);
            Assert.Equal("ERR no", replies.FirstError);
        }
    }
}
