using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Tests.Parts;

public sealed class ShardLoopTests
{
    private static readonly TimeSpan AtOnce = TimeSpan.FromMilliseconds(1);
    private static readonly NodeId A = new("a");
    private static readonly NodeId B = new("b");
    private static readonly NodeId C = new("c");

    [SimulatedFact, Trait("Hazard", "7")]
    public async Task A_loop_that_meets_a_broken_invariant_answers_every_call_of_its_batch_and_lies_about_none()
    {
        using var loop = new StandaloneLoop(A, B, C);
        var started = loop.Put("started");
        var startedRead = loop.Get("started");

        // The acknowledgement of a write that the replica never ordered breaks an invariant.
        loop.Loop.Inbox.Post(LoopInput.ForPersisted(loop.Hosted, new PersistSequence(1_000_000)));
        var never = Enumerable.Range(0, 50).Select(k => loop.Put($"never-{k}")).ToArray();
        var neverRead = loop.Get("never");
        var neverScanned = loop.Scan();
        loop.Start();
        Assert.IsType<NodeFailedException>(await loop.Failed.Task.Within(AtOnce));

        // A write that reached the replica may be in its log. A write that did not reach it surely is in no log.
        Assert.Equal(ResultCode.Indeterminate, (await started).Code);
        Assert.Equal(ResultCode.NoQuorum, (await startedRead).Code);
        var answers = await Task.WhenAll(never).Within(AtOnce);
        Assert.All(answers, a => Assert.Equal(ResultCode.NotLeader, a.Code));
        Assert.Equal(ResultCode.NotLeader, (await neverRead).Code);
        Assert.Equal(ResultCode.NotLeader, (await neverScanned).Code);
        var late = StandaloneLoop.Call(Command.Get(GatewayText.Bytes("late")));
        Assert.Equal(Posted.Closed, loop.Loop.TrySubmit(loop.Hosted, late));
    }

    [SimulatedFact]
    public async Task The_first_input_of_a_new_replica_meets_the_limits_of_the_node()
    {
        using var loop = new StandaloneLoop(A, B, C) { IsDiskLow = true };
        loop.Start();
        var late = loop.Make(new GroupId(2));
        var avoidsLeadership = new TaskCompletionSource<bool>();
        loop.Loop.Inbox.Post(LoopInput.ForAct(late, (replica, _) => avoidsLeadership.SetResult(replica.Raft.AvoidsLeadership)));
        loop.Loop.Add(late);
        Assert.True(await avoidsLeadership.Task.Within(AtOnce));
    }
}
