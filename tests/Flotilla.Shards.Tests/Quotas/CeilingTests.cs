using Flotilla.Shards.Admission.Quotas;

namespace Flotilla.Shards.Tests.Quotas;

public sealed class CeilingTests
{
    [Fact]
    public void A_cache_reaches_a_lowered_limit_although_writers_take_all_the_space_that_they_get()
    {
        var ceiling = new Ceiling();
        var sizes = new List<long> { ceiling.Follow(limit: 1000, use: 1400) };
        while (sizes.Count < 7)
        {
            var refilled = ceiling.Follow(1000, use: sizes[^1] - 200);
            sizes.Add(ceiling.Follow(1000, use: refilled));
        }

        Assert.Equal([1400, 1300, 1200, 1100, 1000, 1000, 1000], sizes);
        Assert.Equal(1000, ceiling.Follow(1000, use: 1050));
    }
}
