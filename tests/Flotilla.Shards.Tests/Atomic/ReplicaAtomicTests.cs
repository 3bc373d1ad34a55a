using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Atomic;

/// <summary>Atomic batches through whole replicas: some are refused before they reach a log, the others survive failures.</summary>
public sealed class ReplicaAtomicTests
{
    private static readonly Command Transfer = Command.Atomic([Command.Increment(B("{a}1"), -3), Command.Increment(B("{a}2"), 3)]);

    [Fact]
    public void What_is_no_batch_for_one_slot_is_refused_before_it_is_in_a_log()
    {
        var fleet = Fleet.Led(3);
        var leader = fleet.Leader;
        var end = leader.Replica!.Raft.Log.LastIndex;
        var put = Command.Put(B("{a}1"), B("v"));
        var wide = Command.Put(B("{a}1"), new byte[1 << 19]);
        foreach (var (batch, code) in new[]
        {
            (Command.Atomic([]), ResultCode.BadRequest),
            (Command.Atomic([Command.Get(B("{a}1"))]), ResultCode.BadRequest),
            (Command.Atomic([put with { Key = default }]), ResultCode.BadRequest),
            (Command.Atomic([put, put with { Key = default }]), ResultCode.BadRequest),
            (Command.Atomic([put, Transfer]), ResultCode.BadRequest),
            (Command.Atomic([put.Under("key")]), ResultCode.BadRequest),
            (Command.Check(B("{a}1"), default), ResultCode.BadRequest),
            (Command.Atomic([put, Command.Put(B("{b}1"), B("v"))]), ResultCode.CrossShard),
            (Command.Atomic([.. Enumerable.Repeat(put, AtomicBatch.MaxCommands + 1)]), ResultCode.TooLarge),
            (Command.Atomic([.. Enumerable.Repeat(put, 100_000)]), ResultCode.TooLarge),
            (Command.Atomic([wide, wide]), ResultCode.TooLarge),
            (Command.Atomic([put, Command.Put(B("{a}1"), new byte[(1 << 20) + 1])]), ResultCode.TooLarge),
            (Command.Atomic([put, Command.Increment(B("{a}" + new string('k', 4 << 10)), 1)]), ResultCode.TooLarge),
        })
        {
            Assert.Equal(code, fleet.Result(fleet.Execute(leader, batch)).Code);
        }

        Assert.Equal(end, leader.Replica.Raft.Log.LastIndex);
        var largest = Command.Atomic([.. Enumerable.Repeat(put, AtomicBatch.MaxCommands - 1), Command.Put(B("{a}1"), new byte[1_000_000])]);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, largest)).Code);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Hazard", "34")]
    public void A_batch_whose_answer_was_lost_with_its_leader_is_answered_by_the_next_one(bool bySession)
    {
        var fleet = Fleet.Led(3);
        var old = fleet.Leader;
        var opened = fleet.Result(fleet.Execute(old, Command.OpenSession()));
        var transfer = bySession ? Transfer.In(SessionId.Of(in opened), 1) : Transfer.Under("id");
        var first = fleet.Result(fleet.Execute(old, transfer));
        Fleet.Kill(old);
        fleet.Until(() => fleet.Nodes.Any(n => n.Replica is { Raft.AcceptsProposals: true }));
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Transfer)).Code);
        var again = fleet.Result(fleet.Execute(fleet.Leader, transfer));
        Assert.Equal((first.Code, first.Version), (again.Code, again.Version));
        Assert.Equal("-3 3", string.Join(' ', AtomicBatch.ResultsOf(in again).Select(static r => Text(r.Value))));
        Assert.Equal("-6", Text(fleet.Result(fleet.Get(fleet.Leader, "{a}1")).Value));
    }

    [Theory]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    [Trait("Hazard", "52")]
    public void Register_modes_refuse_them_before_anything_is_written(ShardMode mode)
    {
        var fleet = Fleet.Led(3, mode: mode);
        fleet.Until(() => fleet.Nodes.All(static n => n.Replica!.Registers.ServesByRegisters));
        foreach (var batch in new[] { Transfer, Command.Atomic([Command.Put(B("{a}1"), B("v"))]) })
        {
            Assert.Equal(ResultCode.UnsupportedInMode, fleet.Result(fleet.Execute(fleet.Nodes[0], batch)).Code);
        }

        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(fleet.Nodes[0], "{a}1")).Code);
    }

    [Theory]
    [InlineData(ShardMode.Sync)]
    [InlineData(ShardMode.Chain)]
    public void Modes_of_the_log_carry_them(ShardMode mode)
    {
        var fleet = Fleet.Led(3, mode: mode);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Transfer)).Code);
        fleet.Until(() => fleet.Nodes.All(static node => node.Replica!.Records.Count == 2));
    }

    [Fact]
    [Trait("Hazard", "62")]
    public void Full_memory_refuses_only_those_that_may_add_records()
    {
        var fleet = Fleet.Led(3);
        var leader = fleet.Leader;
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, Transfer.Under("id"))).Code);
        leader.Replica!.Capacity.Memory = MemoryLevels.None.After([(fleet.Nodes[0].Id, 99)]);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, Transfer)).Code);
        var growing = Command.Atomic([Command.Delete(B("{a}1")), Command.Increment(B("{a}3"), 1)]);
        Assert.Equal(ResultCode.Overloaded, fleet.Result(fleet.Execute(leader, growing)).Code);
        var emptying = Command.Atomic([Command.Delete(B("{a}1")), Command.Delete(B("{a}2"))]);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, emptying)).Code);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, Transfer.Under("id"))).Code); // It is known.
        Assert.Equal(0, leader.Replica.Records.Count);
    }
}
