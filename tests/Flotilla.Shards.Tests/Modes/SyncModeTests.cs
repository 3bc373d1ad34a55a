using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Modes;

/// <summary>
/// The mode sync: an acknowledged write is on the disk of every member of the in-sync set, and dead members leave the set.
/// </summary>
public sealed class SyncModeTests
{
    private static readonly ReplicaOptions Options = new() { HealAfterMs = 2000 };

    [Fact]
    [Trait("Hazard", "47")]
    public void A_write_is_acknowledged_once_every_member_holds_it_and_not_before()
    {
        var fleet = InSync(3);
        var far = fleet.Nodes.First(n => n != fleet.Leader);
        Fleet.Isolate(far);
        var write = fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")));
        fleet.Run(50);

        // The write is committed, applied and visible, but not on all three disks.
        Assert.Equal("v", Text(fleet.Leader.Replica!.Records.TryGet(B("k"), out var record) ? record.Value : default));
        Assert.Null(fleet.Code(write));
        Fleet.Rejoin(far);
        Assert.Equal(ResultCode.Ok, fleet.Result(write).Code);
        Assert.All(fleet.Nodes, node => Assert.Contains(node.Log, e => e.Kind == EntryKind.Command && e.Payload.Span.IndexOf("v"u8) >= 0));
    }

    [Fact]
    [Trait("Hazard", "47")]
    public void Once_a_member_is_silent_writes_are_refused_at_once_and_are_in_nobodys_log()
    {
        var fleet = InSync(3, new ReplicaOptions { HealAfterMs = 0 });
        var far = fleet.Nodes.First(n => n != fleet.Leader);
        Fleet.Isolate(far);
        fleet.Run(100);
        var logs = fleet.Nodes.Select(n => n.Replica!.Raft.Log.LastIndex).ToArray();
        var write = fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")));
        Assert.Equal((ResultCode.ReplicaUnavailable, far.Id.Value), (fleet.Code(write), Text(fleet.Answers[write].Value)));
        Assert.Equal(far.Id, fleet.Leader.Replica!.Modes.HeldUpBy(fleet.Now));

        // Without heal-after, the shard waits for the member for ever.
        fleet.Run(60_000);
        Assert.Equal(ResultCode.ReplicaUnavailable, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")))).Code);
        Assert.Equal(logs, fleet.Nodes.Select(n => n.Replica!.Raft.Log.LastIndex));
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(fleet.Leader, "k")).Code);

        Fleet.Rejoin(far);
        fleet.Run(1000);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")))).Code);
    }

    [Fact]
    [Trait("Hazard", "47")]
    public void What_was_under_way_when_a_member_fell_silent_ends_indeterminate_and_may_be_seen()
    {
        var fleet = InSync(3, new ReplicaOptions { HealAfterMs = 0 });
        Fleet.Isolate(fleet.Nodes.First(n => n != fleet.Leader));
        var write = fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")), deadlineMs: 700);
        fleet.Run(699);
        Assert.Null(fleet.Code(write));
        fleet.Run(2);
        Assert.Equal(ResultCode.Indeterminate, fleet.Code(write));
        Assert.Equal("v", Text(fleet.Result(fleet.Get(fleet.Leader, "k")).Value));
    }

    [Fact]
    [Trait("Hazard", "46")]
    public void After_heal_after_a_silent_member_is_taken_out_and_writes_go_on_and_once_it_has_caught_up_it_counts_again()
    {
        var fleet = InSync(3, Options);
        var far = fleet.Nodes.First(n => n != fleet.Leader);
        Fleet.Isolate(far);
        fleet.Run(1900);
        Assert.Equal(ResultCode.ReplicaUnavailable, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("1")))).Code);
        fleet.Run(400);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("2")))).Code);
        Assert.Equal(2, fleet.Leader.Replica!.Modes.InSync.Count);
        Assert.DoesNotContain(far.Id, fleet.Leader.Replica!.Modes.InSync);
        Assert.Equal(3, fleet.Leader.Replica!.Raft.Configuration.Voters.Count);

        // After its return the member first catches up, and then enters the set.
        Fleet.Rejoin(far);
        fleet.Until(() => fleet.Leader.Replica!.Modes.InSync.Count == 3);
        Assert.True(far.Replica!.Raft.Log.LastIndex >= fleet.Leader.Replica!.Raft.CommitIndex);
        Fleet.Isolate(far);
        var write = fleet.Execute(fleet.Leader, Command.Put(B("k"), B("3")), deadlineMs: 500);
        Assert.Equal(ResultCode.Indeterminate, fleet.Result(write).Code);
    }

    [Fact]
    [Trait("Hazard", "46")]
    public void The_set_never_shrinks_below_a_majority_of_the_voters()
    {
        var fleet = InSync(5, Options);
        var leader = fleet.Leader;
        foreach (var node in fleet.Nodes.Where(n => n != leader).Take(2))
        {
            Fleet.Isolate(node);
        }

        fleet.Run(6000);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(leader, Command.Put(B("k"), B("1")))).Code);
        Assert.Equal(3, leader.Replica!.Modes.InSync.Count);

        // Another member answers heartbeats, but its disk hangs. It counts as unreachable too, and then too few members would remain.
        fleet.Nodes.Last(n => n != leader).DiskHangs = true;
        _ = fleet.Execute(leader, Command.Put(B("k"), B("2")), deadlineMs: 100);
        fleet.Run(10_000);
        Assert.Equal(3, fleet.Nodes.Single(n => n.Id == leader.Id).Replica!.Modes.InSync.Count);
    }

    [Fact]
    [Trait("Hazard", "47")]
    public void A_member_that_answers_and_makes_nothing_durable_is_as_good_as_gone()
    {
        var fleet = InSync(3, Options);
        var hung = fleet.Nodes.First(n => n != fleet.Leader);
        hung.DiskHangs = true;
        Assert.Equal(
            ResultCode.Indeterminate, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("1")), deadlineMs: 900)).Code);
        fleet.Run(200);
        Assert.Equal(ResultCode.ReplicaUnavailable, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("2")))).Code);
        fleet.Run(2500);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("3")))).Code);
        Assert.DoesNotContain(hung.Id, fleet.Leader.Replica!.Modes.InSync);
    }

    [Fact]
    [Trait("Hazard", "48")]
    public void The_next_leader_knows_who_is_out_of_sync_and_a_retry_is_answered_by_the_same_rule()
    {
        var fleet = InSync(5, Options);
        var session = SessionId.Of(fleet.Result(fleet.Execute(fleet.Leader, Opening())));
        var far = fleet.Nodes.First(n => n != fleet.Leader);
        Fleet.Isolate(far);
        fleet.Run(3000);
        var write = Command.Increment(B("n"), 1).In(session, 1);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, write)).Code);

        var dead = fleet.Leader;
        Fleet.Kill(dead);
        fleet.Until(() => fleet.Nodes.Any(n => n.Replica is { Raft.AcceptsProposals: true }));
        var next = fleet.Leader;
        fleet.Until(() => next.Replica!.LastApplied >= next.Replica!.Raft.CommitIndex);
        Assert.DoesNotContain(far.Id, next.Replica!.Modes.InSync);
        Assert.Contains(dead.Id, next.Replica!.Modes.InSync);

        // The dead node stays in the set until it has been silent for long enough. Until then no write is acknowledged, not even a retry.
        var retry = fleet.Execute(next, Command.Increment(B("n"), 1).In(session, 1, isRetry: true), deadlineMs: 500);
        Assert.Equal(ResultCode.ReplicaUnavailable, fleet.Result(retry).Code);
        fleet.Run(3000);
        Assert.Equal("1", Text(fleet.Result(fleet.Execute(next, Command.Increment(B("n"), 1).In(session, 1, isRetry: true))).Value));
    }

    [Fact]
    [Trait("Hazard", "47")]
    public void A_new_leader_takes_in_no_write_that_would_wait_for_the_dead_one()
    {
        var fleet = InSync(3, new ReplicaOptions { HealAfterMs = 0 });
        var dead = fleet.Leader;
        Fleet.Kill(dead);
        fleet.Until(() => fleet.Nodes.Any(n => n.Replica is { Raft.AcceptsProposals: true }));
        var next = fleet.Leader;
        var last = next.Replica!.Raft.Log.LastIndex;
        var writes = Enumerable.Range(0, 3).Select(_ => fleet.Execute(next, Command.Put(B("k"), B("v")))).ToList();
        fleet.Run(110);
        Assert.All(
            writes,
            write => Assert.Equal((ResultCode.ReplicaUnavailable, dead.Id.Value), (fleet.Code(write), Text(fleet.Answers[write].Value))));
        Assert.Equal(last, next.Replica!.Raft.Log.LastIndex);

        // Once all members have answered, writes need not wait until the new leader's doubt times out.
        fleet.Start(dead);
        fleet.Run(1000);
        var leader = fleet.Leader;
        Fleet.Isolate(leader);
        fleet.Until(() => fleet.Nodes.Any(n => n != leader && n.Replica is { Raft.AcceptsProposals: true }));
        Fleet.Rejoin(leader);
        var write = fleet.Execute(
            fleet.Nodes.Single(n => n != leader && n.Replica is { Raft.AcceptsProposals: true }), Command.Put(B("k"), B("v")));
        fleet.Run(70);
        Assert.Equal(ResultCode.Ok, fleet.Code(write));
    }

    [Fact]
    [Trait("Hazard", "52")]
    public void What_waits_for_members_and_then_meets_a_register_mode_is_refused_if_that_does_not_carry_it()
    {
        var fleet = InSync(3, new ReplicaOptions { HealAfterMs = 0 });
        Fleet.Kill(fleet.Leader);
        fleet.Until(() => fleet.Nodes.Any(n => n.Replica is { Raft.AcceptsProposals: true }));
        var next = fleet.Leader;
        var increment = fleet.Execute(next, Command.Increment(B("n"), 1));
        var put = fleet.Execute(next, Command.Put(B("k"), B("v")));
        Assert.True(next.Replica!.Moves.Propose(new ShardLogEntry.SetMode(ShardMode.Quorum)));
        fleet.Step(next);
        Assert.Equal((ResultCode.UnsupportedInMode, ResultCode.Ok), (fleet.Result(increment).Code, fleet.Result(put).Code));
        Assert.Equal(ResultCode.NotFound, fleet.Result(fleet.Get(next, "n")).Code);
    }

    [Fact]
    [Trait("Hazard", "47")]
    public void A_replica_that_was_dead_before_the_mode_began_is_named_at_once()
    {
        var fleet = Fleet.Led(3, new ReplicaOptions { HealAfterMs = 0 });
        var dead = fleet.Nodes.First(n => n != fleet.Leader);
        Fleet.Kill(dead);
        fleet.Run(3000);
        ModeFleets.Switch(fleet, ShardMode.Sync);
        var write = fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")));
        fleet.Run(110);
        Assert.Equal((ResultCode.ReplicaUnavailable, dead.Id.Value), (fleet.Code(write), Text(fleet.Answers[write].Value)));
    }

    [Fact]
    [Trait("Hazard", "48")]
    public void Who_leads_no_more_leaves_what_waits_for_the_others_to_the_next_leader()
    {
        var fleet = InSync(3, new ReplicaOptions { HealAfterMs = 0 });
        var old = fleet.Leader;
        Fleet.Isolate(fleet.Nodes.First(n => n != old));
        var write = fleet.Execute(old, Command.Put(B("k"), B("v")), deadlineMs: 60_000);
        fleet.Run(50);
        Assert.True(old.Replica!.Records.TryGet(B("k"), out _));
        Assert.Null(fleet.Code(write));

        // The write is applied there, but only a leader learns which replicas have it.
        Fleet.Isolate(old);
        fleet.Until(() => old.Replica!.Raft.Role != Role.Leader);
        fleet.Run(10);
        Assert.Equal(ResultCode.Indeterminate, fleet.Code(write));
    }

    [Fact]
    public void Mode_and_set_survive_a_snapshot_and_a_restart()
    {
        var fleet = InSync(3, Options);
        var far = fleet.Nodes.First(n => n != fleet.Leader);
        Fleet.Isolate(far);
        fleet.Run(3000);
        var leader = fleet.Leader;
        leader.Replica!.Saves.RequestCheckpoint();
        fleet.Execute(leader, Command.Put(B("k"), B("v")));
        fleet.Until(() => leader.Checkpoint > LogIndex.Zero);
        Fleet.Kill(leader);
        fleet.Start(leader);
        Assert.Equal((ShardMode.Sync, far.Id), (leader.Replica!.Ownership.Mode, Assert.Single(leader.Replica!.Ownership.OutOfSync)));
    }

    [Fact]
    public void Back_in_raft_a_majority_is_enough()
    {
        var fleet = InSync(3, new ReplicaOptions { HealAfterMs = 0 });
        Fleet.Isolate(fleet.Nodes.First(n => n != fleet.Leader));
        fleet.Run(1000);
        ModeFleets.Switch(fleet, ShardMode.Raft);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")))).Code);
        Assert.Empty(fleet.Leader.Replica!.Modes.InSync);
    }

    [Fact]
    public void A_write_under_way_when_the_mode_ends_is_acknowledged_by_the_set_that_it_began_with()
    {
        var fleet = InSync(3, Options);
        Fleet.Isolate(fleet.Nodes.First(n => n != fleet.Leader));
        fleet.Run(3000);
        Assert.Equal(2, fleet.Leader.Replica!.Modes.InSync.Count);

        // One flush puts both writes into the log, so they are applied together.
        var leader = fleet.Leader;
        var id = fleet.NextId();
        leader.Replica!.Admission.Execute(id, Command.Put(B("k"), B("v")), fleet.Now.PlusMs(5000), fleet.Clock(leader));
        leader.Replica!.Moves.Propose(new ShardLogEntry.SetMode(ShardMode.Raft));
        fleet.Step(leader);
        Assert.Equal(ResultCode.Ok, fleet.Result(id).Code);
        fleet.Until(() => leader.Replica!.Ownership.Mode == ShardMode.Raft);
        ModeFleets.Switch(fleet, ShardMode.Sync);
        Assert.Equal(3, leader.Replica!.Modes.InSync.Count);
    }

    [Fact]
    public void A_session_is_opened_though_a_member_is_silent()
    {
        var fleet = InSync(3, new ReplicaOptions { HealAfterMs = 0 });
        Fleet.Isolate(fleet.Nodes.First(n => n != fleet.Leader));
        fleet.Run(1000);
        var session = SessionId.Of(fleet.Result(fleet.Execute(fleet.Leader, Opening())));
        Assert.Equal(
            ResultCode.ReplicaUnavailable, fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("k"), B("v")).In(session, 1))).Code);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, Command.CloseSession(session))).Code);
    }

    private static Fleet InSync(int nodes, ReplicaOptions? options = null)
    {
        var fleet = ModeFleets.In(ShardMode.Sync, nodes, options ?? Options);
        fleet.Run(100); // By then the leader knows that all members answer.
        Assert.Equal(nodes, fleet.Leader.Replica!.Modes.InSync.Count);
        return fleet;
    }
}
