using System.Text;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>What the random comparison with Redis leaves out: times, and what differs on purpose.</summary>
public sealed class StreamTests
{
    private readonly TwoReplicas _replicas = new() { NowMs = 5000 };

    [Fact]
    public void Ids_follow_the_log_time_and_never_fall()
    {
        Assert.Equal("5000-0 5000-1 6000-0 6000-1", Run("XADD s * f v", "XADD s * f v", "XADD s 6000-* f v", "XADD s * f v"));
        Assert.EndsWith(" 6001-0", Run($"XSETID s 6000-{ulong.MaxValue}", "XADD s * f v"), StringComparison.Ordinal);
        Assert.Contains("exhausted", Run($"XSETID s {ulong.MaxValue}-{ulong.MaxValue}", "XADD s * f v"), StringComparison.Ordinal);
    }

    [Fact]
    public void Idle_times_count_from_the_last_delivery()
    {
        Fill(2);
        _ = Run("XGROUP CREATE s g 0", "XREADGROUP GROUP g ann STREAMS s >");
        _replicas.NowMs += 100;
        Assert.Equal("2-0", Run("XCLAIM s g bob 101 1 JUSTID", "XCLAIM s g bob 100 2 IDLE 7 JUSTID"));
        Assert.Equal("_", Run("XREADGROUP GROUP g ann STREAMS s >"));
        _replicas.NowMs += 10;
        Assert.Equal("1-0 ann :110 :1 2-0 bob :17 :1 1-0 ann :110 :1", Run("XPENDING s g - + 9", "XPENDING s g IDLE 18 - + 9"));
        Assert.Equal("name ann pending :1 idle :10 inactive :110 name bob pending :1 idle :10 inactive :10", Run("XINFO CONSUMERS s g"));
        Assert.Equal("0-0 1-0", Run("XAUTOCLAIM s g bob 18 - JUSTID"));
    }

    [Fact]
    public void Approximate_trimming_removes_whole_blocks()
    {
        Fill(450);
        Assert.Equal(":0 451-0 :351", Run("XTRIM s MAXLEN ~ 351", "XADD s MAXLEN ~ 351 451 f v", "XLEN s"));
        Assert.Equal(":100 :100 :151", Run("XTRIM s MINID ~ 299", "XTRIM s MAXLEN ~ 0 LIMIT 199", "XTRIM s MAXLEN ~ 0"));
        Assert.Equal((":1", 0), (Run("EXISTS s"), _replicas.CollectGarbage()));
    }

    [Fact]
    public void A_reader_that_is_far_behind_gets_a_part_at_a_time()
    {
        Fill(3, new string('v', 400_000));
        _ = Run("XGROUP CREATE s g 0", "XREADGROUP GROUP g ann STREAMS s >");
        Assert.Equal(":2 1-0 2-0 ann 2", Run("XPENDING s g"));
        Assert.StartsWith("s 3-0 f v", Run("XREADGROUP GROUP g ann STREAMS s >"), StringComparison.Ordinal);
        Assert.StartsWith("s 3-0 f v", Run("XREAD STREAMS s +"), StringComparison.Ordinal);
    }

    [Theory, InlineData("XREAD STREAMS s 0"), InlineData("XREADGROUP GROUP g ann STREAMS s 0")]
    public void A_read_without_COUNT_and_BLOCK_gets_all_entries_or_an_error(string read)
    {
        var value = new string('v', 900_000);
        Fill(6, value);
        _ = Run("XGROUP CREATE s g 0", "XREADGROUP GROUP g ann COUNT 9 STREAMS s >");
        Assert.Equal(6, Run(read).AsSpan().Count(" f "));

        _ = Run($"XADD s 7 f {value}", "XREADGROUP GROUP g ann STREAMS s >");
        Assert.Equal("-ERR the entries do not fit into one reply. Give COUNT, and continue after the last ID", Run(read));
    }

    private void Fill(int count, string value = "v") => Run([.. Enumerable.Range(1, count).Select(i => $"XADD s {i} f {value}")]);

    // The strings and numbers of the replies, without their structure.
    private string Run(params string[] commands) => string.Join(' ', commands
        .SelectMany(command => Encoding.ASCII.GetString(_replicas.Run(Batches.ArgumentsOf(command)).Span).Split("\r\n"))
        .Where(static line => line is not ("" or ['$' or '*' or '%', ..])));
}
