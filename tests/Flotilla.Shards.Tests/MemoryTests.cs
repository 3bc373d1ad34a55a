using System.Text;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>Which writes are refused while the memory of a node is full.</summary>
public sealed class MemoryTests
{
    private static readonly NodeId N1 = new("n1");
    private static readonly NodeId N2 = new("n2");
    private static readonly NodeId N3 = new("n3");

    [Fact]
    public void A_full_node_takes_records_again_only_well_below_the_limit()
    {
        var levels = MemoryLevels.None.After([(N1, 94), (N2, 10)]);
        Assert.Same(MemoryLevels.None, levels);
        levels = levels.After([(N1, 95), (N2, 10), (N3, 0)]);
        Assert.Equal([N1], levels.Full);
        Assert.Same(levels, levels.After([(N2, 94), (N1, 92)]));
        Assert.Equal([N1, N2], levels.After([(N2, 130), (N1, 92)]).Full);
        Assert.Empty(levels.After([(N1, 91), (N2, 94)]).Full);
        Assert.Empty(levels.After([(N2, 10)]).Full); // N1 is gone.
        levels = levels.After([(N1, 110), (N2, 109)]);
        Assert.Equal([N1], levels.Overfull);
        Assert.Equal([N1], levels.After([(N1, 100), (N2, 109)]).Overfull);
        Assert.Empty(levels.After([(N1, 99), (N2, 109)]).Overfull);
    }

    [Fact]
    public void A_leader_refuses_what_adds_records_while_a_voter_is_full_and_names_it()
    {
        var fleet = Fleet.Led(3);
        var leader = fleet.Leader;
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, Command.Put(B("k"), B("v")))).Code);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, Command.Increment(B("n"), 1))).Code);
        var end = leader.Replica!.Raft.Log.LastIndex;
        leader.Replica.Capacity.Memory = MemoryLevels.None.After([(N1, 99), (N2, 10), (N3, 96)]);
        foreach (var growing in new[]
        {
            Command.Put(B("k"), B("w")),
            Command.PutIfAbsent(B("new"), B("v")),
            Command.Increment(B("new"), 1),
            Command.CompareAndSwap(B("k"), default, B("w")),
        })
        {
            var refused = fleet.Result(fleet.Execute(leader, growing));
            Assert.Equal((ResultCode.Overloaded, "n1 and n3"), (refused.Code, Encoding.ASCII.GetString(refused.Value.Span)));
        }

        Assert.Equal(end, leader.Replica.Raft.Log.LastIndex);
        Assert.Equal("2", Text(fleet.Result(fleet.Execute(leader, Command.Increment(B("n"), 1))).Value));
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, Command.Delete(B("k")))).Code);
        leader.Replica.Capacity.Memory = MemoryLevels.None;
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, Command.Put(B("k"), B("w")))).Code);
    }

    [Fact]
    public void A_write_that_comes_in_the_same_step_as_the_vote_that_elects_its_replica_is_refused_too()
    {
        var fleet = new Fleet(3);
        Array.ForEach(fleet.Nodes, static node => node.Replica!.Capacity.Memory = MemoryLevels.None.After([(N2, 97)]));
        var write = default(RequestId);
        fleet.Delivered = (_, to, message) =>
        {
            var node = fleet.Nodes.Single(node => node.Id == to);
            if (write == default
                && message is RequestVoteReply { PreVote: false, Granted: true }
                && node.Replica!.Raft.Role == Role.Candidate)
            {
                write = fleet.NextId();
                node.Replica.Admission.Execute(write, Command.Put(B("k"), B("v")), fleet.Now.PlusMs(5000), fleet.Clock(node));
            }
        };
        fleet.Until(() => write != default);
        Assert.Equal(ResultCode.Overloaded, fleet.Result(write).Code);
    }

    [Fact]
    public void A_node_without_a_vote_keeps_nobody_from_writing()
    {
        var fleet = Fleet.Led(3);
        fleet.Leader.Replica!.Capacity.Memory = MemoryLevels.None.After([(new NodeId("n4"), 100)]);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")))).Code);
    }

    [Fact]
    public void An_async_replica_far_above_its_budget_is_given_no_more_values_and_its_epoch_goes_on_until_it_has_memory()
    {
        var fleet = Fleet.Led(3, mode: ShardMode.Async);
        fleet.Until(() => fleet.Nodes.All(static node => node.Replica!.Registers.ServesByRegisters));
        var away = fleet.Nodes.First(node => node != fleet.Leader);
        Fleet.Isolate(away);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")))).Code);
        fleet.Run(10); // Messages to the isolated node are lost.
        Tell(MemoryLevels.None.After([(away.Id, 120)]));
        Fleet.Rejoin(away);
        for (var i = 0; i < 50; i++)
        {
            fleet.Leader.Replica!.Registers.SwitchMode(ShardMode.Raft, force: false, fleet.Clock(fleet.Leader));
            fleet.Step(fleet.Leader);
            fleet.Run(100);
        }

        var held = fleet.Leader.Replica!.Registers.SwitchMode(ShardMode.Raft, force: false, fleet.Clock(fleet.Leader));
        Assert.Equal((SwitchState.HeldUp, away.Id), (held.State, Assert.Single(held.Missing)));
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(away, "k")).Code);
        Tell(MemoryLevels.None);
        fleet.Until(() =>
            fleet.Leader.Replica.Registers.SwitchMode(ShardMode.Raft, force: false, fleet.Clock(fleet.Leader)).State == SwitchState.Done);
        Assert.Equal("v", Text(fleet.Result(fleet.Get(away, "k")).Value));

        void Tell(MemoryLevels levels) => Array.ForEach(fleet.Nodes, node => node.Replica!.Capacity.Memory = levels);
    }

    [Fact]
    public void A_write_in_doubt_gets_its_answer_though_the_memory_is_full()
    {
        var fleet = Fleet.Led(3);
        var leader = fleet.Leader;
        var session = SessionId.Of(fleet.Result(fleet.Execute(leader, Command.OpenSession())));
        var keyed = Command.Put(B("a"), B("1")) with { WriteIdentity = new WriteIdentity.ByKey(B("id")) };
        var first = fleet.Result(fleet.Execute(leader, keyed));
        Assert.Equal(ResultCode.Ok, first.Code);
        leader.Replica!.Capacity.Memory = MemoryLevels.None.After([(N2, 100)]);
        Assert.Equal(first, fleet.Result(fleet.Execute(leader, keyed)));
        Assert.Equal(
            ResultCode.Overloaded,
            fleet.Result(fleet.Execute(leader, keyed with { WriteIdentity = new WriteIdentity.ByKey(B("another")) })).Code);
        Assert.Equal(
            ResultCode.Overloaded,
            fleet.Result(
                fleet.Execute(
                    leader,
                    Command.Put(B("b"), B("1")) with { WriteIdentity = new WriteIdentity.InSession(session, 1, 1) })).Code);
        var retry = Command.Put(B("b"), B("1")) with { WriteIdentity = new WriteIdentity.InSession(session, 2, 1, IsRetry: true) };
        var done = fleet.Result(fleet.Execute(leader, retry));
        Assert.Equal(ResultCode.Ok, done.Code);
        leader.Replica.Capacity.Memory = MemoryLevels.None.After([(N2, 110)]);
        Assert.Equal(done, fleet.Result(fleet.Execute(leader, retry)));
        Assert.Equal(
            ResultCode.Overloaded,
            fleet.Result(
                fleet.Execute(leader, retry with { WriteIdentity = new WriteIdentity.InSession(session, 3, 1, IsRetry: true) })).Code);
        Assert.Equal(
            ResultCode.Overloaded,
            fleet.Result(
                fleet.Execute(leader, keyed with { WriteIdentity = new WriteIdentity.ByKey(B("another")) { IsRetry = true } })).Code);
    }
}
