using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Hosting.Memory;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Redis.Batches;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>Redis commands through whole replicas: some are refused before they reach a log, the others survive failures.</summary>
public sealed class ReplicaRedisBatchTests
{
    private static readonly byte[] Hash = HashOf("f", "v");

    [Fact]
    public void What_is_no_batch_for_one_slot_is_refused_before_it_is_in_a_log()
    {
        var fleet = Fleet.Led(3);
        var leader = fleet.Leader;
        var end = leader.Replica!.Raft.Log.LastIndex;
        foreach (var (batch, code) in new[]
        {
            (Batch(), ResultCode.BadRequest),
            (Batch("FOO k"), ResultCode.BadRequest),
            (Batch("GET k", "GET"), ResultCode.BadRequest),
            (Batch("MSET {a}1 v {b}1 v"), ResultCode.CrossShard),
            (Guarded([("{b}1", default)], "GET {a}1"), ResultCode.CrossShard),
            (Batch($"SET k {Long((1 << 20) + 1)}"), ResultCode.TooLarge),
            (Batch($"SET {Long((4 << 10) + 1)} v"), ResultCode.TooLarge),
            (Batch($"RENAME {{a}}1 {{a}}{Long(4 << 10)}"), ResultCode.TooLarge),
            (Batch([.. Enumerable.Repeat($"SET k {Long(1 << 20)}", 5)]), ResultCode.TooLarge),
        })
        {
            Assert.Equal(code, fleet.Result(fleet.Execute(leader, batch)).Code);
        }

        Assert.Equal(end, leader.Replica.Raft.Log.LastIndex);
        Assert.Equal(":0", Replies(fleet.Result(fleet.Execute(leader, Batch($"DEL {Long(10_000)}"))))); // As other deletes.
        Assert.Equal("+OK", Replies(fleet.Result(fleet.Execute(leader, Batch($"SET k {Long(1 << 20)}")))));
        var refusal = fleet.Result(fleet.Execute(leader, Batch("APPEND k x")));
        Assert.StartsWith("string exceeds", Text(refusal.Value), StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Hazard", "70")]
    public void A_log_takes_no_command_of_a_later_level()
    {
        var fleet = Fleet.Led(3, level: FormatLevel.FieldExpiry - 1);
        var command = Batch("HSETEX h EX 60 FIELDS 1 f v");
        Assert.Equal(ResultCode.NeedsUpgrade, fleet.Result(fleet.Execute(fleet.Leader, command)).Code);
        fleet.Raise(FormatLevel.FieldExpiry);
        Assert.Equal(":1", Replies(fleet.Result(fleet.Execute(fleet.Leader, command))));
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
        var batch = Batch("APPEND {a}1 x", "INCR {a}2");
        batch = bySession ? batch.In(SessionId.Of(in opened), 1) : batch.Under("id");
        var first = fleet.Result(fleet.Execute(old, batch));
        Fleet.Kill(old);
        fleet.Until(() => fleet.Nodes.Any(static n => n.Replica is { Raft.AcceptsProposals: true }));
        Assert.Equal(":2", Replies(fleet.Result(fleet.Execute(fleet.Leader, Batch("APPEND {a}1 y")))));
        Assert.Equal(Printed(first), Printed(fleet.Result(fleet.Execute(fleet.Leader, batch))));
        Assert.Equal("xy", Text(fleet.Result(fleet.Get(fleet.Leader, "{a}1")).Value));
    }

    [Theory]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    [Trait("Hazard", "52")]
    public void Register_modes_refuse_them_before_anything_is_written(ShardMode mode)
    {
        var fleet = Fleet.Led(3, mode: mode);
        fleet.Until(() => fleet.Nodes.All(static n => n.Replica!.Registers.ServesByRegisters));
        Assert.Equal(ResultCode.UnsupportedInMode, fleet.Result(fleet.Execute(fleet.Nodes[0], Batch("SET k v"))).Code);
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(fleet.Nodes[0], "k")).Code);
    }

    [Fact]
    [Trait("Hazard", "62")]
    public void Full_memory_refuses_only_those_that_may_need_more()
    {
        var fleet = Fleet.Led(3);
        var leader = fleet.Leader;
        var known = Batch("INCR {a}1", "HSET {a}h f v g w").Under("id");
        Assert.Equal(":1 :2", Replies(fleet.Result(fleet.Execute(leader, known))));
        leader.Replica!.Capacity.Memory = MemoryLevels.None.After([(fleet.Nodes[0].Id, 99)]);
        Assert.Equal(ResultCode.Overloaded, fleet.Result(fleet.Execute(leader, Batch("DEL {a}1", "APPEND {a}1 x"))).Code);
        Assert.Equal(":1 :1 :1", Replies(fleet.Result(fleet.Execute(leader, Batch("HDEL {a}h f", "EXPIRE {a}h 10", "DEL {a}1")))));
        Assert.Equal(":1 :2", Replies(fleet.Result(fleet.Execute(leader, known))));
    }

    [Fact]
    public void Other_commands_may_copy_a_hash_but_not_make_something_like_one()
    {
        var fleet = Fleet.Led(3);
        byte[] twice = [.. Hash[..17], 2, .. Hash[18..], .. Hash[18..]];
        foreach (var value in new[] { Hash[..16], Hash[..17], Hash[..^1], [.. Hash, 0], [.. Hash[..16], 9, .. Hash[17..]], twice })
        {
            foreach (var command in new[]
            {
                Command.Put(B("k"), value), Command.PutIfAbsent(B("k"), value), Command.CompareAndSwap(B("k"), default, value),
                Command.Atomic([Command.Put(B("k"), value)]),
            })
            {
                Assert.Equal(ResultCode.BadRequest, fleet.Result(fleet.Execute(fleet.Leader, command)).Code);
            }
        }

        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), Hash))).Code);
        Assert.Equal("+hash {\"f\" \"v\"}", Replies(fleet.Result(fleet.Execute(fleet.Leader, Batch("TYPE k", "HGETALL k")))));
    }

    [Fact]
    public void No_string_begins_like_a_hash()
    {
        var records = new PlainRecords();
        records.Run(B("SET"), B("k"), Hash.AsMemory(1));
        foreach (var arguments in new ReadOnlyMemory<byte>[][]
        {
            [B("SET"), B("k"), Hash], [B("MSET"), B("a"), B("v"), B("k"), Hash], [B("SETRANGE"), B("j"), B("0"), Hash],
            [B("APPEND"), B("j"), Hash], [B("GETSET"), B("k"), Hash],
        })
        {
            Assert.StartsWith("-ERR a string must not begin", Text(records.Run(arguments)), StringComparison.Ordinal);
        }

        Assert.Equal(":0\r\n", Text(records.Run(B("EXISTS"), B("a"), B("j"))));
    }

    private static byte[] HashOf(string name, string value)
    {
        var hash = HashValue.Empty();
        hash.Set(B(name), B(value));
        return hash.Encode();
    }
}
