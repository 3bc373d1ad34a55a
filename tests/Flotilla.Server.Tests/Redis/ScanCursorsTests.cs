using Flotilla.Server.Redis;
using Flotilla.Server.Redis.Commands;

namespace Flotilla.Server.Tests.Redis;

public sealed class ScanCursorsTests
{
    [Fact]
    public async Task A_fast_listing_does_not_displace_a_slow_one_and_old_cursors_go()
    {
        var cursors = new ScanCursors();
        var slow = cursors.Add("slow"u8.ToArray(), 0, null);
        List<long> fast = [0];
        for (var page = 0; page < 2000; page++)
        {
            fast.Add(cursors.Add(new byte[4096], fast[^1], null));
        }

        Assert.Equal("slow"u8.ToArray(), await cursors.FindAsync(slow));
        Assert.NotNull(await cursors.FindAsync(fast[^100]));
        Assert.Null(await cursors.FindAsync(fast[1]));
    }
}
