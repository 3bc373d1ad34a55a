using Flotilla.Node.Tests.Clusters;

namespace Flotilla.Node.Tests;

/// <summary>Two processes with copies of one data directory, and a process that was restarted.</summary>
[Trait("Hazard", "17")]
public sealed class SecondProcessTests
{
    [SimulatedTheory(Seeds = "1"), InlineData(0), InlineData(1), InlineData(2)]
    public async Task The_process_of_a_copied_directory_stops_while_the_first_one_lives_and_goes_on_once_that_is_gone(int node)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        await Claim.PassAsync(0.01); // A copy without the last write would count as rolled back.
        var (original, copy) = (cluster[node], cluster[cluster.Copy(node)]);
        await copy.StartAsync();
        var reason = await copy.Failed.Within(TimeSpan.FromSeconds(0.5));
        Assert.Contains($"one answers at {original.Rpc}", reason.Message, StringComparison.Ordinal);
        Assert.Contains($"is at {copy.Rpc}", reason.Message, StringComparison.Ordinal);
        Assert.False(original.Failed.IsCompleted);

        await copy.KillAsync();
        await original.KillAsync();
        await copy.StartAsync();
        await cluster.AreConnectedAsync();
        Assert.Equal("v", await copy.Gateway.ReadAsync("k"));
        await Claim.ThroughoutAsync(3, () => !copy.Failed.IsCompleted, "the copy goes on");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_copy_does_not_replace_a_process_that_is_frozen()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster.AreConnectedAsync();
        var copy = cluster[cluster.Copy(1)];
        cluster[1].Process.IsFrozen = true;
        await copy.StartAsync();

        // For longer than any stream may be silent.
        await Claim.ThroughoutAsync(15, () => copy.Gateway.Status.Silent.Count() == 2, "the copy is kept out");
        Assert.Contains(cluster.Log.Lines, static line => line.Text.Contains("may still run at", StringComparison.Ordinal));
        cluster[1].Process.IsFrozen = false;
        await copy.Failed.Within(TimeSpan.FromSeconds(2));
        Assert.False(cluster[1].Failed.IsCompleted);
    }
}
