using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Data;
using Flotilla.Server.Insight;
using Flotilla.Topology;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Samples, the slow log and sizes stay small, and keep what matters.</summary>
public sealed class InsightBoundsTests
{
    private static readonly ClientDocument Client = new("redis", "192.0.2.1", null, null, null);

    [Fact]
    public void A_sample_estimates_the_last_minute_also_if_requests_come_in_a_pattern()
    {
        var (samples, now) = (new RequestSamples(), 0L);
        for (var i = 0u; i < 1_600_000; i++)
        {
            now = i / 16 * 1_000_000L; // A pipeline of 16 each millisecond.
            if (samples.Wants(now, i % 16, out var lot))
            {
                samples.Add(now, new Sample([], IsWrite: i % 16 == 0, Client, lot));
            }
        }

        var kept = samples.Read(now);
        Assert.InRange(kept.Count, 1, 61 * RequestSamples.PerSecond);
        Assert.InRange(kept.Sum(static one => one.Weight), 920_000, 1_020_000);
        Assert.InRange(kept.Where(static one => one.Sample.IsWrite).Sum(static one => one.Weight), 51_000, 69_000);
        Assert.Empty(samples.Read(now + 61_000_000_000));
    }

    [SimulatedFact(Seeds = "1")]
    public Task The_requests_behind_a_slow_script_do_not_push_it_out()
    {
        var log = new SlowLog();
        log.Add(new SlowRequest("eval", 1, Client, 1), []);
        foreach (var micros in Enumerable.Range(0, 1000).Select(static i => i * 7 % 1000).Where(micros => log.Wants("get", null, micros)))
        {
            log.Add(new SlowRequest("get", micros, Client, 1), []);
        }

        Assert.Equal(
            [1L, 997, 998, 999], log.Read(VisiblePrefixes.Of(null, null, [])).Select(static entry => entry.Request.Micros).Order());
        return Task.CompletedTask;
    }

    [SimulatedFact(Seeds = "1")]
    public Task Scripts_that_all_differ_do_not_push_out_a_slower_one()
    {
        var log = new SlowLog();
        foreach (var micros in Enumerable.Range(0, 1000).Prepend(5000).Where(micros => log.Wants("eval", $"{micros}", micros)))
        {
            log.Add(new SlowRequest("eval", micros, Client, 1) { Script = $"{micros}" }, []);
        }

        var kept = log.Read(VisiblePrefixes.Of(null, null, [])).ToList();
        Assert.Equal((16, "5000"), (kept.Count, kept[^1].Request.Script));
        return Task.CompletedTask;
    }

    [Fact]
    public void Long_keys_are_truncated_between_characters_and_still_differ()
    {
        var cut = "ab".Select(static last => Shown.Text(Shown.Cut(Encoding.UTF8.GetBytes(new string('€', 1000) + last)))).ToList();
        Assert.All(cut, static key => Assert.Matches("^€{66}…[0-9a-f]{8}$", key));
        Assert.NotEqual(cut[0], cut[1], StringComparer.Ordinal);
    }

    [Theory, InlineData(100, 5000, 0), InlineData(3000, 100_000, 1), InlineData(3000, 1 << 30, 1)]
    public void Pages_add_up_and_say_when_there_are_too_many_prefixes(int prefixes, int pageBytes, int warnings)
    {
        var records = new BTree();
        for (var i = 0; i < 6000; i++)
        {
            records.Put(Encoding.UTF8.GetBytes($"{i % prefixes:d4}:{i:d5}"), new byte[i == 77 ? 500 : 0], default, 0);
        }

        var sum = new SizesDocument(0, 0, [], [], []);
        for (byte[]? from = []; from is not null;)
        {
            var page = SizePage.Read(records, SlotSet.All, new SizeQuestion(1, [], from, 0, 1), pageBytes);
            (sum, from) = (SizePage.Sum(sum, page.Sizes, 1), page.Next);
        }

        Assert.Equal((6000, 60_500, warnings), (sum.Keys, sum.Bytes, sum.Warnings.Count));
        Assert.Equal(Math.Min(prefixes, SizePage.MaxPrefixes), sum.Prefixes.Count);
        Assert.Equal(("0077:", 6000 / prefixes, "0077:00077"), (sum.Prefixes[0].Prefix, sum.Prefixes[0].Keys, sum.Largest.Single().Key));
    }
}
