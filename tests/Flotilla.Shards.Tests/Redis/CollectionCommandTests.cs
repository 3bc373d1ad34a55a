using System.Text.RegularExpressions;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>What the random comparison with Redis 7.0 cannot show: later replies, costs, limits, and the forms of a hash.</summary>
public sealed partial class CollectionCommandTests
{
    private readonly TwoReplicas _replicas = new();

    [GeneratedRegex(@"m\d+", RegexOptions.None, matchTimeoutMilliseconds: 10_000)]
    private static partial Regex Member { get; }

    [Theory]
    [InlineData("0.1", "0.1")]
    [InlineData("-0", "0")]
    [InlineData("0x10", "16")]
    [InlineData("-Infinity", "-inf")]
    [InlineData("4e18", "4000000000000000000")]
    [InlineData("5e18", "5e+18")]
    [InlineData("1e-6", "0.000001")]
    [InlineData("0.00001234", "1.234e-5")]
    [InlineData("1234.12345678", "1234.12345678")]
    [InlineData("12345.12345678", "1.234512345678e+4")]
    [InlineData("1.7976931348623157e308", "1.7976931348623157e+308")]
    public void Scores_are_written_as_in_Redis_7_2(string score, string text)
    {
        Run($"ZADD z {score} m");
        Assert.Equal($"*2 :0 ,{text}", Run("ZRANK z m WITHSCORE"));
    }

    [Theory]
    [InlineData("SMEMBERS integers", "~3 $2 -1 $1 2 $2 10")]
    [InlineData("SSCAN integers 0 COUNT 1", "*2 $1 0 *3 $2 -1 $1 2 $2 10")]
    [InlineData("HSCAN h 0 NOVALUES MATCH f*", "*2 $1 0 *1 $1 f")]
    [InlineData("ZRANGE z (a [c BYLEX", "*2 $1 b $1 c")]
    [InlineData("ZADD z 1e400 a", "-ERR value is not a valid float")]
    [InlineData("BLPOP l 0x7FFFFFFFFFFFFF", "-ERR timeout is out of range")]
    [InlineData("SETBIT s 8388608 1", "-ERR string exceeds maximum allowed size (proto-max-bulk-len)")]
    [InlineData("OBJECT ENCODING integers", "$6 intset")]
    [InlineData("OBJECT ENCODING z", "$8 listpack")]
    [InlineData("OBJECT REFCOUNT h", ":1")]
    [InlineData("OBJECT IDLETIME none", "_")]
    [InlineData(
        "OBJECT IDLETIME h",
        "-ERR OBJECT IDLETIME is not supported, because access times are not stored. Renew a TTL with GETEX or EXPIRE instead")]
    [InlineData("MEMORY USAGE h SAMPLES 0", ":36")]
    [InlineData("MEMORY USAGE h SAMPLES", "-ERR syntax error")]
    public void Replies_are_those_of_the_manual(string command, string reply)
    {
        _replicas.Multi("SADD integers 10 -1 2", "HSET h f 1 g 2", "ZADD z 1 a 2 b 3 c 4 d");
        Assert.Equal(reply, Run(command));
    }

    [Theory]
    [InlineData("SADD k", "m#", "SREM", "SSCAN")]
    [InlineData("ZADD k", "# m#", "ZREM", "ZSCAN")]
    [InlineData("HSET k", "m# #", "HDEL", "HSCAN")]
    public void A_scan_returns_each_member_that_stays_once(string add, string each, string remove, string scan)
    {
        _replicas.MaxValueBytes = 1000;
        Fill(add, each, 0, 1000);
        var (cursor, seen, calls) = ("0", new List<string>(), 0);
        do
        {
            var page = Run($"{scan} k {cursor} COUNT 50");
            cursor = page.Split(' ')[2];
            seen.AddRange(MembersIn(page));
            Fill($"{remove} k", "m#", 500 + (20 * calls), 20);
            Fill(add, each, 1000 + (30 * calls++), 30);
        }
        while (cursor != "0");
        Assert.InRange(calls, 15, 30);
        Assert.Distinct(seen, StringComparer.Ordinal);
        Assert.Empty(Enumerable.Range(0, 500).Select(static i => $"m{i}").Except(seen, StringComparer.Ordinal));
    }

    [Theory]
    [InlineData("SRANDMEMBER s -3")]
    [InlineData("ZRANDMEMBER z 3")]
    [InlineData("HRANDFIELD h 3")]
    [InlineData("SPOP s 3")]
    public void Each_member_has_the_same_chance(string pick)
    {
        Fill("ZADD z", "# m#", 0, 6);
        Fill("HSET h", "m# #", 0, 6);
        var picked = new List<string>();
        for (var i = 0; i < 400; i++, _replicas.NowMs++)
        {
            Fill("SADD s", "m#", 0, 6);
            picked.AddRange(MembersIn(Run(pick)));
        }

        Assert.All(Enumerable.Range(0, 6), i => Assert.InRange(picked.Count(member => member == $"m{i}"), 160, 240));
    }

    [Fact]
    public void A_hash_is_one_value_while_it_fits_and_keeps_its_expiry()
    {
        _replicas.MaxValueBytes = 4000;
        Fill("HSET h", "m# vvvv", 100, 398);
        Run("EXPIREAT h 4000000000");
        Assert.Equal(398, Stored()?.Count);
        Fill("HSET h", "m# vvvv", 498, 1);
        Assert.Null(Stored());
        Fill("HDEL h", "m#", 100, 98);
        Assert.Null(Stored());
        Fill("HDEL h", "m#", 198, 1);
        Assert.Equal(300, Stored()?.Count);
        Assert.Equal((":4000000000", 0), (Run("EXPIRETIME h"), _replicas.CollectGarbage()));

        HashValue? Stored() => HashValue.Read(_replicas.Warm.Get(B("{redis:1}h")).Value);
    }

    [Fact]
    public void A_command_reads_only_the_pages_that_it_touches()
    {
        Fill("ZADD z", "# m#", 0, 10_000);
        Fill("SADD s", "m#", 0, 10_000);
        Fill("RPUSH l", "m#", 0, 20_000);
        Fill("SADD few", "m#", 0, 2);
        string[] commands =
        [
            "ZRANK z m5000", "ZCOUNT z 5 9000", "ZRANGE z 0 inf BYSCORE LIMIT 7000 2", "ZINCRBY z 4000 m7", "ZPOPMAX z", "ZINTER 2 z few",
            "ZREMRANGEBYRANK z 0 -4", "SDIFF few s", "SINTERCARD 2 s s LIMIT 3", "SPOP s", "LINDEX l 9000", "LREM l -1 m19990",
            "SORT l BY nosort LIMIT 9000 2", "LTRIM l 9000 9001",
        ];
        Assert.All(commands, command =>
        {
            var before = _replicas.DiskReads;
            Assert.NotEqual('-', Run(command)[0]);
            Assert.InRange(_replicas.DiskReads - before, 0, 80);
        });
    }

    [Theory]
    [InlineData("SRANDMEMBER s -9223372036854775807")]
    [InlineData("HRANDFIELD h -4000000000 WITHVALUES")]
    [InlineData("SSCAN s 0 MATCH *#y")]
    [InlineData("LCS text text")]
    public void A_command_that_would_hold_up_the_replica_is_refused(string command)
    {
        _replicas.Multi($"SADD s {Batches.Long(100_000)}", "HSET h f v", $"SET text {Batches.Long(5000)}");
        var reply = Run(command.Replace("#", Batches.Long(10_000), StringComparison.Ordinal));
        Assert.StartsWith("-ERR a command may", reply, StringComparison.Ordinal);
    }

    [Fact]
    public void The_patterns_of_a_sort_stay_in_its_slot()
    {
        _replicas.Head = new BatchHead(BatchForm.SubBatch, default);
        _replicas.Multi("RPUSH {a}l 1 2", "MSET {a}1 9 {a}2 8");
        Assert.Equal("*2 $1 2 $1 1", Run("SORT_RO {a}l BY {a}*"));
        Assert.StartsWith("-ERR BY and GET of SORT", Run("SORT {a}l GET {b}* STORE {a}l"), StringComparison.Ordinal);
        Assert.Equal(":2", Run("LLEN {a}l"));
    }

    private static IEnumerable<string> MembersIn(string reply) => Member.Matches(reply).Select(static match => match.Value);

    private string Run(string command) => Text(_replicas.Run(Batches.ArgumentsOf(command))).ReplaceLineEndings(" ").TrimEnd();

    private void Fill(string command, string each, int first, int count) => Run(string.Join(
        ' ', Enumerable.Range(first, count).Select(i => each.Replace("#", $"{i}", StringComparison.Ordinal)).Prepend(command)));
}
