using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary><c>flotilla copy-redis</c> when it, Redis or Flotilla fails.</summary>
public sealed class Interruptions : CopyTest
{
    [Fact, Slow]
    public async Task After_Ctrl_C_the_copy_continues_but_not_with_a_cursor_of_another_run()
    {
        // The place is saved after ten pages of a thousand keys, whether they match or not.
        string[] flags = ["--match", "key*7"];
        await Redis.FillAsync(15_000);
        await using var relay = new Relay(Redis);
        using var stop = new CancellationTokenSource();
        relay.AtScan(12, Fate.Swallowed, stop.CancelAsync);
        Says("Run the same command again", await CopyUntilAsync(130, relay.Url, flags, stop.Token));
        File.Copy(ProgressFile, PathOf("kept"));

        var rest = await CopyAsync(0, relay.Url, flags);
        Says("continues after", rest);
        Assert.InRange(ReportOf(rest).Copied, 1, 1000);
        Assert.Equal(1500, ReportOf(rest).Compared);

        File.Copy(PathOf("kept"), ProgressFile);
        Assert.Equal(1500, ReportOf(await CopyAsync(0, relay.Url, [.. flags, "--force", "--delete-extra"])).Copied);

        await using var restarted = await RealRedis.StartAsync();
        await restarted.FillAsync(15_000);
        relay.To = restarted;
        File.Copy(PathOf("kept"), ProgressFile);
        var anew = await CopyAsync(0, relay.Url, flags);
        Says("starting over: Redis has restarted", anew);
        Assert.Equal(1500, ReportOf(anew).Copied);
    }

    [Theory, Slow]
    [InlineData(Fate.Cut)]
    [InlineData(Fate.Swallowed)]
    public async Task A_broken_or_silent_connection_is_replaced(Fate fate)
    {
        await Redis.FillAsync(1500);
        await using var relay = new Relay(Redis);
        relay.AtScan(2, fate, fate == Fate.Swallowed ? PassTenSecondsAsync : null);
        var copy = await CopyAsync(0, relay.Url);
        Says("waiting: Redis at", copy);
        Assert.Equal(1500, ReportOf(copy).Copied);
    }

    [Fact]
    public async Task A_Redis_that_stays_silent_ends_the_copy()
    {
        await using var relay = new Relay(Redis);
        relay.OnScan = async _ =>
        {
            await PassTenSecondsAsync();
            return Fate.Swallowed;
        };
        var copy = await CopyAsync(5, relay.Url, "--give-up-after", "15s");
        Says("nothing could be read for 15s", copy);
        Says("no answer for 10s", copy);
    }

    [Fact, Slow]
    public async Task A_restart_during_the_copy_begins_it_anew_unless_records_would_be_deleted()
    {
        await using var restarted = await RealRedis.StartAsync();
        await Redis.FillAsync(1500);
        await restarted.FillAsync(1600);
        await using var relay = new Relay(Redis);
        relay.AtScan(2, Fate.Cut, () => Task.FromResult(relay.To = restarted));
        Assert.Equal(1600, ReportOf(await CopyAsync(0, relay.Url)).Copied);

        await using var lossy = new Relay(restarted);
        lossy.AtScan(2, Fate.Cut, () => Task.FromResult(lossy.To = Redis));
        Says("has lost no keys", await CopyAsync(5, lossy.Url, "--force", "--delete-extra"));
        Assert.Equal(0, (await FlotillaAsync("get key1600")).Exit);
    }

    [Fact, Slow]
    public async Task The_copy_survives_the_death_of_a_leader()
    {
        await using var three = await ProxiedCluster.StartAsync(3, shards: 1);
        Env = three.Env;
        await Redis.FillAsync(3000);
        await using var relay = new Relay(Redis);
        Assert.Equal(0, (await FlotillaAsync("transfer-leader 1 n2")).Exit);
        relay.AtScan(2, Fate.Passed, () => three.Nodes.RunAsync(static nodes => nodes[1].KillAsync()));
        Assert.Equal(3000, ReportOf(await CopyAsync(0, relay.Url)).Compared);
    }

    [Fact]
    public async Task A_full_cluster_ends_the_copy_with_its_reason()
    {
        await using var full = await NodeProxy.StartAsync();
        full.Script = static seen => seen.Method is "PUT" ? new Twist.Refuse(429, "overloaded", Detail: "n1 is full") : null;
        Env = full.Env;
        await Redis.DoAsync("SET a 1");
        Says("nothing could be stored for 1m: n1 is full", await CopyAsync(5, Redis.Url, "--force"));
        Assert.True(File.Exists(ProgressFile));
    }

    [Fact]
    public async Task A_file_with_other_content_is_not_replaced()
    {
        await File.WriteAllTextAsync(ProgressFile, "{\"format\":1}", TestContext.Current.CancellationToken);
        Says("is not a progress file", await CopyAsync(1, Redis.Url));
        Assert.True(File.Exists(ProgressFile));
    }

    private Task PassTenSecondsAsync()
    {
        Clock.Advance(TimeSpan.FromSeconds(10));
        return Task.CompletedTask;
    }
}
