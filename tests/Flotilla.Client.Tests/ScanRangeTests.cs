namespace Flotilla.Client.Tests;

/// <summary>What a scan of a range asks the nodes for.</summary>
public sealed class ScanRangeTests
{
    [Theory]
    [InlineData("user/3", "user/7", "", "user/")]
    [InlineData("user/3", "user0", "", "user/")]
    [InlineData("user/3", "user00", "", "user")]
    [InlineData("user/3", "", "", "")]
    [InlineData("user/3", "\0", "user/", "user/")]
    [InlineData("a", "z", "user/", "user/")]
    [InlineData("", "user/7", "user/", "user/")]
    public void A_range_needs_the_permission_only_for_what_its_keys_share(string from, string to, string prefix, string requested)
    {
        var range = new ScanRange(from, to, limit: 0, prefix);
        Assert.False(range.IsEmpty);
        Assert.Equal(requested, range.Prefix.ToString());
    }

    [Fact]
    public void The_first_page_has_a_cursor_as_released_nodes_write_it() =>
        Assert.Equal("AQAFdXNlci8z", new ScanRange("user/3", "", limit: 0, "user/").FirstCursor());

    [Theory]
    [InlineData("", 0, 0, 1000), InlineData("", 5, 0, 5), InlineData("", 1100, 1000, 100)]
    [InlineData("z", 0, 0, 32), InlineData("z", 0, 128, 128), InlineData("z", 0, 5000, 1000)]
    public void Pages_reach_little_beyond_the_end_and_never_beyond_the_limit(string to, int limit, int returned, int size) =>
        Assert.Equal(size, new ScanRange("a", to, limit, "").PageSize(returned));

    [Fact]
    public void A_negative_limit_is_refused() =>
        Assert.Throws<ArgumentOutOfRangeException>(static () => new ScanRange("a", "b", limit: -1, ""));
}
