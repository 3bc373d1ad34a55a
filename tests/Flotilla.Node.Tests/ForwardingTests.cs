using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>Calls that were forwarded to a leader which then lost its leadership.</summary>
public sealed class ForwardingTests
{
    /// <summary>A deposed leader has 150 ms to answer.</summary>
    private static readonly TimeSpan Soon = TimeSpan.FromMilliseconds(300);

    [SimulatedFact, Trait("Hazard", "34")]
    public async Task A_write_sent_to_a_leader_that_is_deposed_and_silent_is_sent_again_under_its_name()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1, change: Steps.WithoutBootstrapId);
        await cluster[0].StartAsync();
        await using var leader = await FakePeer.StartAsync(cluster[1].Options);
        leader.Tell(term: 5, SimulatedCluster.Id(1));
        var write = cluster[0].Gateway.PutAsync("k", "v", new CallOptions(true, false, TimeoutMs: 60_000)).AsTask();
        var first = (WriteIdentity.InSession)(await NextAsync(leader)).Command.WriteIdentity!;
        Assert.False(first.IsRetry);

        // The stream to the node is alive, and the node still counts as leader: only the deadline would end the wait.
        Assert.False(write.IsCompleted);
        leader.Tell(term: 6, SimulatedCluster.Id(2));

        // The new leader can't be reached, so the write goes to the one reachable node, which may forward it.
        var second = await NextAsync(leader);
        Assert.Equal(first with { IsRetry = true }, second.Command.WriteIdentity);
        leader.Reply(second.Id, CommandResult.Of(ResultCode.Overloaded));
        var third = await NextAsync(leader);
        Assert.Equal(second.Command.WriteIdentity, third.Command.WriteIdentity);
        leader.Reply(third.Id, new CommandResult(ResultCode.Ok, new Data.Version(1, 0, 6, 0), default));
        var answer = await write.Within(Soon);
        Assert.Equal((ResultCode.Ok, new Data.Version(1, 0, 6, 0)), (answer.Result.Code, answer.Result.Version));
    }

    [SimulatedFact, Trait("Hazard", "34")]
    public async Task A_write_without_a_session_that_was_sent_to_a_leader_which_is_deposed_ends_as_indeterminate_long_before_its_time()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1, change: Steps.WithoutBootstrapId);
        await cluster[0].StartAsync();
        await using var leader = await FakePeer.StartAsync(cluster[1].Options);
        leader.Opening = CommandResult.Of(ResultCode.Overloaded);
        leader.Tell(term: 5, SimulatedCluster.Id(1));
        var write = cluster[0].Gateway.PutAsync("k", "v", new CallOptions(true, false, TimeoutMs: 60_000)).AsTask();
        Assert.Null((await NextAsync(leader)).Command.WriteIdentity);
        Assert.False(write.IsCompleted);
        leader.Tell(term: 6, SimulatedCluster.Id(2));
        var answer = await write.Within(Soon);
        Assert.Equal(ResultCode.Indeterminate, answer.Result.Code);
        Assert.Contains("sent to node n2, which did not answer", answer.Detail, StringComparison.Ordinal);

        // The write was sent once: a write without a name that may be in a log is never sent again.
        await Claim.ThroughoutAsync(1, () => TakeWrite(leader) is null, "no write follows");
    }

    [SimulatedFact, Trait("Hazard", "70")]
    public async Task What_an_earlier_release_cannot_read_is_refused_and_not_sent_to_it()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1, change: Steps.WithoutBootstrapId);
        await cluster[0].StartAsync();
        await using var leader = await FakePeer.StartAsync(cluster[1].Options, Steps.PreviousRelease);
        leader.Tell(term: 5, SimulatedCluster.Id(1));
        var options = new CallOptions(true, false, TimeoutMs: 60_000);
        ReadOnlyMemory<byte>[] newCommand = [.. "HPERSIST k FIELDS 1 f".Split(' ').Select(GatewayText.Bytes)];
        var batch = RedisBatch.Of([newCommand], [], new BatchHead(BatchForm.Transaction, default));
        var answer = await cluster[0].Gateway.ExecuteAsync(batch, options);
        Assert.Equal(ResultCode.NeedsUpgrade, answer.Result.Code);
        await Claim.ThroughoutAsync(1, () => TakeWrite(leader) is null, "no write follows");
    }

    private static async Task<CallRequest> NextAsync(FakePeer peer)
    {
        CallRequest? write = null;
        await Claim.WithinAsync(Soon.TotalSeconds, () => (write = TakeWrite(peer)) is not null, "a write is forwarded");
        return (CallRequest)write!;
    }

    /// <summary>Skips the reads with which a node probes a shard without a majority.</summary>
    private static CallRequest? TakeWrite(FakePeer peer) =>
        !peer.Requests.TryRead(out var request) ? null : request.Command.Kind == CommandKind.Get ? TakeWrite(peer) : request;

    [SimulatedFact(Seeds = "1..6")]
    public async Task Reads_that_were_sent_on_to_a_silent_leader_go_to_the_next_one()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, first, second) = cluster.Roles();
        await leader.Gateway.WriteAsync("k", "v");
        await leader.KillAsync(losesPower: true);
        var reads = Task.WhenAll(first.Gateway.ReadAsync("k"), second.Gateway.ReadAsync("k"));

        // With split votes the election takes any time, so the reads are timed from its end.
        await Claim.WithinAsync(3, cluster.HasLeaders, "the others have elected a leader");
        await reads.TakesAtMost(0.3);
        Assert.Equal("vv", string.Concat(await reads));
    }
}
