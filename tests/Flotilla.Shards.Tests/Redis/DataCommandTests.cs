using Flotilla.Redis;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Redis.Batches;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>Commands on plain records, where the recordings of Redis have none.</summary>
public sealed class DataCommandTests
{
    private readonly PlainRecords _records = new();

    [Theory]
    [InlineData("SET k v IFEQ v", "_")]
    [InlineData("SET n 11 IFEQ 10", "+OK")]
    [InlineData("SET n 11 IFEQ 9 GET", "\"10\"")]
    [InlineData("SET n 11 NX IFEQ 10", "-\"ERR syntax error\"")]
    [InlineData("SET h 11 IFEQ 10", "-\"WRONGTYPE Operation against a key holding the wrong kind of value\"")]
    [InlineData("HSTRLEN h text", ":5")]
    [InlineData("HSTRLEN h none", ":0")]
    [InlineData("HINCRBYFLOAT h n 0.5", "\"3\"")]
    [InlineData("HINCRBYFLOAT h new 1e-3", "\"0.001\"")]
    [InlineData("HINCRBYFLOAT h text 1", "-\"ERR hash value is not a float\"")]
    [InlineData("HINCRBYFLOAT h n inf", "-\"ERR value is NaN or Infinity\"")]
    [InlineData("HINCRBYFLOAT h n x", "-\"ERR value is not a valid float\"")]
    [InlineData("RENAMENX n h", ":0")]
    [InlineData("RENAMENX n new", ":1")]
    [InlineData("RENAMENX n n", ":0")]
    [InlineData("SUBSTR n 0 0", "\"1\"")]
    [InlineData("INCRBYFLOAT n 0.1", "\"10.1\"")]
    [InlineData("INCRBYFLOAT n 1e28", "\"10000000000000000000000000010\"")]
    [InlineData("INCRBYFLOAT n 1e30", "\"1000000000000000019884624838656\"")]
    [InlineData("INCRBYFLOAT n 1e-18", "\"10\"")]
    [InlineData("INCRBYFLOAT n -10.0", "\"0\"")]
    public void Replies_are_those_of_Redis(string command, string reply)
    {
        _records.Run(ArgumentsOf("HSET h text hello n 2.5"));
        _records.Run(B("SET"), B("n"), B("10"));
        Assert.Equal(reply, RecordedLine.Shown(_records.Run(ArgumentsOf(command)).Span, isResp3: true));
    }

    [Fact]
    public void A_process_reads_what_it_has_fetched()
    {
        var version = new Version(1, 0, 1, 0);
        var records = Enumerable.Range(0, 20).Select(i => new Record(B($"{i}"), B($"v{i}"), version, 5000)).ToArray();
        foreach (var fetched in new[] { records[..3], records })
        {
            Assert.Equal("*3\r\n$2\r\nv2\r\n_\r\n$2\r\nv0\r\n",
            Text(new FetchedRecords(fetched, 0).Read([B("mget"), B("2"), B("x"), B("0")])));
        }

        // The replica decides by its log time that a record is still there, even if the clock of this process is ahead.
        Assert.Equal(":2000\r\n", Text(new FetchedRecords(records, 3000).Read([B("PTTL"), B("1")])));
        Assert.Equal(":0\r\n", Text(new FetchedRecords(records, 6000).Read([B("PTTL"), B("1")])));
        Assert.Throws<ArgumentException>(() => new FetchedRecords(records, 0).Read([B("DEL"), B("1")]));
    }

    [Fact]
    public void Keys_are_found_among_the_arguments()
    {
        Assert.Equal("a b", KeysOf("MSET a 1 b 2"));
        Assert.Equal("a b c", KeysOf("del a b c"));
        Assert.Equal("a b", KeysOf("COPY a b REPLACE"));
        Assert.Equal("a", KeysOf("hset a b c"));
        Assert.Null(DataCommand.Find("nonsense"u8));
        Assert.Null(DataCommand.Find(new byte[100]));
        Assert.False(DataCommand.Find("GET"u8)!.Accepts(1));
    }

    [Theory]
    [InlineData("*", "", true)]
    [InlineData("a*b*c", "aXbYbc", true)]
    [InlineData("a*b*c", "aXbYb", false)]
    [InlineData("[^a-c]?", "dx", true)]
    [InlineData("[^a-c]?", "bx", false)]
    [InlineData("[c-a]\\*", "b*", true)]
    [InlineData("[ab", "b", true)]
    [InlineData("[", "[", false)]
    [InlineData("\\", "\\", true)]
    [InlineData("a", "ab", false)]
    public void Patterns_match_as_in_Redis(string pattern, string text, bool matches) =>
        Assert.Equal(matches, Glob.Matches(B(pattern), B(text)));

    private static string KeysOf(string command)
    {
        var arguments = ArgumentsOf(command);
        return string.Join(' ', DataCommand.Find(arguments[0].Span)!.KeysOf(arguments).Select(Text));
    }
}
