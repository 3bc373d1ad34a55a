using Flotilla.Node.Tests.Clusters;

namespace Flotilla.Node.Tests;

/// <summary>Two processes with copies of one data directory, and a process that was restarted.</summary>
[Trait("Hazard", "17")]
public sealed class SecondProcessTests
{
    private static readonly TimeSpan TimeToCloseSilentStreams = TimeSpan.FromSeconds(2);

    [Theory, InlineData(0), InlineData(1), InlineData(2)]
    public async Task The_process_of_a_copied_directory_stops_while_the_first_one_lives_and_goes_on_once_that_is_gone(int original)
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.PutSurelyAsync("k", "v");
        var copy = cluster.Copy(original);
        await cluster.StartNodeAsync(copy);
        var reason = await cluster[copy].Failed.WaitAsync(TimeSpan.FromSeconds(30), TestContext.Current.CancellationToken);
        Assert.Contains($"one answers at {cluster.OptionsOf(original).Rpc}", reason.Message, StringComparison.Ordinal);
        Assert.Contains($"is at {cluster.OptionsOf(copy).Rpc}", reason.Message, StringComparison.Ordinal);
        Assert.False(cluster[original].Failed.IsCompleted);
        await cluster.KillAsync(copy);

        await cluster.KillAsync(original);
        await cluster.StartNodeAsync(copy);
        await Eventually.IsTrueAsync(() => cluster.Running.All(i => cluster[i].Gateway.View.Nodes.All(n => n.Alive)), "the copy is let in");
        Assert.Equal("v", await cluster[copy].Gateway.ReadSurelyAsync("k"));
        Assert.False(cluster[copy].Failed.IsCompleted);
    }

    [Fact]
    public async Task A_copy_does_not_replace_a_process_that_is_frozen()
    {
        await using var links = new CuttableLinks();
        await using var cluster = await TestCluster.StartAsync(3, shards: 1, change: links.Through);
        await Eventually.IsTrueAsync(() => cluster.Running.All(i => cluster[i].Gateway.View.Nodes.All(n => n.Alive)), "all are connected");
        var copy = cluster.Copy(1);
        cluster.Change(copy, static options => options with { Way = static (_, address) => address });
        var thaw = new TaskCompletionSource();
        links.Freeze(TestCluster.Id(1), thaw.Task);
        await cluster.StartNodeAsync(copy);
        await Eventually.IsTrueAsync(
            () => cluster.Log.Lines.Any(static line => line.Text.Contains("may still run at", StringComparison.Ordinal)),
            "the copy is told to wait");

        await Task.Delay(TimeToCloseSilentStreams, TestContext.Current.CancellationToken);
        Assert.DoesNotContain(cluster[copy].Gateway.View.Nodes, static node => node.Alive && node.Node != TestCluster.Id(1));

        thaw.SetResult();
        await cluster[copy].Failed.WaitAsync(TimeSpan.FromSeconds(60), TestContext.Current.CancellationToken);
        Assert.False(cluster[1].Failed.IsCompleted);
    }
}
