using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.Tests.Redis;

namespace Flotilla.Shards.Tests.Transactions;

/// <summary><c>RENAME</c> between two shards, of which only one may have followed a correction of the clocks.</summary>
[Trait("Hazard", "107")]
public sealed class CopyDivisionTests
{
    private const long Hour = 3_600_000;

    [Theory]
    [InlineData(0, Hour)]
    [InlineData(300, Hour - 300)]
    [InlineData(-300, Hour + 300)]
    [InlineData(24 * Hour, Hour - 2000)]
    [InlineData(-24 * Hour, Hour + 2000)]
    public void The_record_keeps_its_expiry_time_or_else_about_its_lifetime(long targetAheadMs, long lifetimeMs)
    {
        var head = new BatchHead(BatchForm.Transaction, default);
        var source = new TwoReplicas { Head = head };
        var target = new TwoReplicas { Head = head, NowMs = source.NowMs + targetAheadMs };
        _ = source.Multi($"SET {{t}}a value PX {Hour}");

        var rename = RedisBatch.Of([Batches.ArgumentsOf("RENAME {t}a {t}b")], [], head);
        var division = Division.Of(in rename, static key => key.Span[^1] == 'b' ? 0 : 1);
        Assert.Null(division.Prepared(1, source.Apply(division.Share(1))[0]));

        Assert.Equal("+OK", Batches.Replies(division.Join(target.Apply(division.Share(0))[0])));
        Assert.Equal(target.NowMs + lifetimeMs, target.Warm.Get("{t}b"u8.ToArray()).ExpiresAtMs);
    }
}
