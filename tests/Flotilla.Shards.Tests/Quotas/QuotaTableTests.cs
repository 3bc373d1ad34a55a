using System.Text;
using Flotilla.Data;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Shards.Tests.Quotas;

public sealed class QuotaTableTests
{
    [Fact]
    public void The_longest_prefix_of_a_key_counts()
    {
        var random = new Random(1);
        for (var round = 0; round < 200; round++)
        {
            var quotas = Enumerable.Range(0, 12).Select(_ => Word()).Select(static one => new Quota(one, 1, false)).Distinct().ToList();
            var table = new QuotaTable(1, quotas);
            foreach (var key in Enumerable.Range(0, 30).Select(_ => Word()))
            {
                var matches = quotas.Where(one => key.StartsWith(one.Prefix, StringComparison.Ordinal));
                Assert.Equal(matches.MaxBy(static one => one.Prefix.Length), table.Find(Encoding.UTF8.GetBytes(key)));
            }
        }

        string Word() => new(random.GetItems<char>("abé", random.Next(5)));
    }

    [Fact]
    public void Not_even_the_empty_prefix_has_the_records_that_the_store_keeps_for_itself() =>
        Assert.Null(new QuotaTable(1, [new Quota("", 1, Evicts: false)]).Find(HiddenRange.Mark));

    [Theory]
    [InlineData("{", false), InlineData("{redis:", false), InlineData("{redis:1", false), InlineData("", false)]
    [InlineData("{redis:1}", true), InlineData("{redis:1}a", true), InlineData("{user", true), InlineData("redis:1", true)]
    public void A_cache_must_not_cover_databases_that_it_does_not_name(string prefix, bool isValid) =>
        Assert.Equal(isValid, new Quota(prefix, 1, Evicts: true).Refusal is null);
}
