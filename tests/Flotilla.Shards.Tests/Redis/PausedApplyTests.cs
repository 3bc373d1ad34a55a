using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Redis.Batches;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>Commands whose work is far above their bytes stop neither the loop nor the other clients of their shard.</summary>
public sealed class PausedApplyTests
{
    private const int Big = 40_000;

    // One command on a big value is the work of a whole flush.
    private static readonly ReplicaOptions Options = new() { ApplyBytesPerFlush = 2000 };

    [Fact]
    public void Pauses_change_no_result_and_show_nothing_of_an_unfinished_batch()
    {
        var (whole, paused) = (new LogOf(FormatLevel.Newest), new LogOf(FormatLevel.Newest));
        var session = whole.Open(0);
        paused.Open(0);
        paused.Machine.KeepEvents(1 << 20);
        var batch = Batch("INCR {a}1", "HSET {a}h f v", "INCR {a}2") with { MaxValueBytes = 100 };
        var expected = whole.Apply(
            5, Command.Put(B("k"), B("v")), batch.In(session, 1), batch.In(session, 1), batch.Under("id"), batch);

        var (machine, results, seen) = (paused.Machine, new List<CommandResult>(), new List<string>());
        var run = new EntryRun(machine);
        for (run.Begin(whole.Entries[^1], results, work: 1); machine.IsPaused; run.Resume(work: 1))
        {
            seen.Add(paused.Get("{a}1"));
            Assert.Equal(("v", seen[^1]), (paused.Get("k"), paused.Get("{a}2")));
            Assert.Equal((new LogIndex(1), false), (machine.LastApplied, machine.MayTakeImage));
            var events = new List<ShardEvent>();
            Assert.True(machine.Events!.Read(machine.Events.Floor, machine.LastApplied, default, 1 << 20, 1 << 20, events, out _));
            Assert.Empty(events);
        }

        Assert.Equal("NotFound NotFound NotFound 1 1 1 1 2 2 2", string.Join(' ', seen));
        Assert.Equal(expected.Select(Printed), results.Select(Printed), StringComparer.Ordinal);
        Assert.Equal(whole.Machine.StateDigest(), machine.StateDigest());
    }

    [Theory]
    [InlineData("HSET {a}hash f 1")]
    [InlineData("HGET {a}hash f")]
    [InlineData("APPEND {a}text x")]
    [InlineData("COPY {a}text {a}copy REPLACE")]
    [InlineData("SETRANGE {a}new 40000 x")]
    [InlineData("expire")]
    public void A_pipeline_on_a_big_value_takes_many_flushes_and_others_overtake_it(string command)
    {
        var fleet = Filled(3);
        var leader = fleet.Leader;
        var heavy = Gather(fleet, Enumerable.Repeat(command is "expire" ? Command.Expire(B("{a}text"), 0) : Batch(command), 40));
        var behind = fleet.Execute(leader, Command.Put(B("{a}small"), B("v")));
        var (put, get) = (fleet.Execute(leader, Batch("HSET {b}hash f 1")), fleet.Get(leader, "{a}text"));
        var flushes = 0;
        fleet.Flushed = (node, _) => flushes += node == leader ? 1 : 0;
        Assert.Equal((ResultCode.Ok, ResultCode.Ok), (fleet.Result(put).Code, fleet.Result(get).Code));
        Assert.InRange(heavy.Count(fleet.Answers.ContainsKey), 0, 10);

        Assert.Equal(ResultCode.Ok, fleet.Result(behind).Code);
        Assert.Equal([.. heavy, behind], fleet.Answered.Where(id => id == behind || heavy.Contains(id)));
        Assert.All(heavy, id => Assert.Equal(ResultCode.Ok, fleet.Code(id)));
        Assert.InRange(flushes, heavy.Length, int.MaxValue);
    }

    [Fact]
    public void A_write_that_gets_no_turn_is_refused_definitely_and_so_are_all_when_the_leader_steps_down()
    {
        var fleet = Filled(3);
        var leader = fleet.Leader;
        var hasty = Gather(fleet, Enumerable.Repeat(Batch("APPEND {a}text x"), 40), deadlineMs: 5);
        var withLongTimeout = Gather(fleet, Enumerable.Repeat(Batch("APPEND {a}text y"), 40));
        Fleet.Isolate(leader);
        Assert.Equal(ResultCode.Overloaded, fleet.Result(hasty[^1]).Code);
        Assert.Equal(ResultCode.Indeterminate, fleet.Result(hasty[0]).Code);
        Assert.All(withLongTimeout, id => Assert.Equal(ResultCode.NotLeader, fleet.Result(id).Code));
    }

    [Fact]
    public void They_leave_capacity_for_other_requests()
    {
        var fleet = Filled(1, Options with { MaxWaiting = 20 });
        Assert.Equal(ResultCode.Overloaded, fleet.Code(Gather(fleet, Enumerable.Repeat(Batch("APPEND {a}text x"), 40))[^1]));
        Assert.InRange(fleet.Leader.Replica!.Admission.Count, 10, 11);
    }

    [Fact]
    public void A_deadline_in_a_pause_gives_no_write_the_result_of_another()
    {
        var fleet = Filled(1);
        var leader = fleet.Leader;
        var slow = fleet.Execute(leader, Transaction(900), deadlineMs: 0.5);
        fleet.Until(() => leader.Replica!.IsPaused);
        var next = fleet.Execute(leader, Command.Increment(B("n"), 7));
        Assert.Equal(ResultCode.Indeterminate, fleet.Result(slow).Code);
        Assert.True(leader.Replica!.IsPaused);
        Assert.Equal("7", Text(fleet.Result(next).Value));
    }

    [Fact]
    public void A_snapshot_waits_only_for_the_paused_entry_and_a_restart_in_a_pause_loses_nothing()
    {
        var fleet = Filled(1);
        var node = fleet.Leader;
        Gather(fleet, Enumerable.Repeat(Transaction(20), 30));
        fleet.Until(() => node.Replica!.IsPaused);
        var paused = node.Replica!.LastApplied.Next;
        node.Replica.Saves.RequestCheckpoint();
        Assert.Null(node.Replica.Backups.TakeBackup());
        fleet.Until(() => node.CheckpointsBegun > 0);
        Assert.Equal(paused, node.Replica.LastApplied);

        fleet.Until(() => node.Replica.IsPaused);
        var expected = Big + (20 * (int)(node.Replica.LastApplied.Next - paused + 1));
        Fleet.Kill(node);
        fleet.Start(node);
        fleet.Until(() => node.Replica!.Raft.AcceptsProposals);
        Assert.Equal(expected, fleet.Result(fleet.Get(node, "{a}text")).Value.Length);
    }

    [Fact]
    public void Work_makes_a_snapshot_due_so_that_a_start_does_not_repeat_all_of_it()
    {
        var fleet = Filled(1, Options with { SnapshotLogBytes = 4 * Big });
        Assert.Equal(0, fleet.Leader.CheckpointsBegun);
        fleet.Result(fleet.Execute(fleet.Leader, Transaction(200)));
        Assert.Equal(1, fleet.Leader.CheckpointsBegun);
    }

    [Fact]
    public void A_follower_that_stays_behind_sends_reads_to_the_leader()
    {
        var fleet = Filled(3);
        var follower = fleet.Nodes.First(node => node != fleet.Leader);
        fleet.Execute(fleet.Leader, Transaction(50));
        fleet.Until(() => follower.Replica!.IsPaused);
        var (id, later) = (fleet.NextId(), fleet.Clock(follower) with { Now = fleet.Now.PlusMs(300) });
        follower.Replica!.Admission.Get(id, B("{a}text"), stale: false, later.Now.PlusMs(1000), later);
        Assert.Equal(ResultCode.NotLeader, fleet.Result(id).Code);
    }

    [Fact]
    public void Shards_with_a_backlog_take_turns_and_a_shard_without_one_does_not_wait_for_them()
    {
        var turns = new ApplyTurns(workPerPass: 1);
        var (busy, calm) = (Enumerable.Range(0, 4).Select(static _ => Filled(1)).ToArray(), Filled(1));
        List<Fleet> all = [.. busy, calm];
        all.ForEach(fleet => fleet.Leader.Replica!.Turns = turns);
        var batches = busy.Select(static fleet => Commit(fleet, Transaction(5))).ToArray();
        var ends = new List<int>();
        for (var pass = 1; ends.Count < busy.Length; pass++)
        {
            var put = pass == 3 ? Commit(calm, Command.Put(B("k"), B("v"))) : (RequestId?)null;
            turns.Begin(all, static fleet => fleet.Leader.Replica!);
            all.ForEach(static fleet => fleet.Step(fleet.Leader));
            Assert.True(put is null || calm.Code(put.Value) == ResultCode.Ok);
            ends.AddRange(Enumerable.Repeat(pass, busy.Where((fleet, i) => fleet.Code(batches[i]) is not null).Count() - ends.Count));
        }

        Assert.Equal([14, 18, 19, 20], ends); // One command in each pass. The first shard had one before it was behind.

        // The entry is committed by the next flush.
        static RequestId Commit(Fleet fleet, Command command)
        {
            var (node, id) = (fleet.Leader, fleet.Execute(fleet.Leader, command));
            while (node.Requested.TryDequeue(out var persist))
            {
                node.Replica!.Persisted(persist.Sequence, fleet.Clock(node));
            }

            return id;
        }
    }

    private static Command Transaction(int commands) => Batch([.. Enumerable.Repeat("APPEND {a}text x", commands)]);

    private static RequestId[] Gather(Fleet fleet, IEnumerable<Command> commands, double deadlineMs = 5000)
    {
        var (leader, ids) = (fleet.Leader, new List<RequestId>());
        foreach (var command in commands)
        {
            ids.Add(fleet.NextId());
            leader.Replica!.Admission.Execute(ids[^1], command, fleet.Now.PlusMs(deadlineMs), fleet.Clock(leader));
        }

        fleet.Step(leader);
        return [.. ids];
    }

    private static Fleet Filled(int nodes, ReplicaOptions? options = null)
    {
        var fleet = Fleet.Led(nodes, options ?? Options);
        fleet.Result(fleet.Execute(fleet.Leader, Batch($"HSET {{a}}hash long {Long(Big)}", $"SET {{a}}text {Long(Big)}")));
        fleet.Run(100);
        return fleet;
    }
}
