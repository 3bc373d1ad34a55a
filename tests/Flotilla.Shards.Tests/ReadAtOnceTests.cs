using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>Redis reads that a leader answers between two flushes, because it has a lease or is the only voter.</summary>
public sealed class ReadAtOnceTests
{
    private const string Waits = "(waits)";

    [Fact]
    public void Only_the_leader_answers_and_only_until_a_read_must_renew_its_lease()
    {
        var fleet = Leased(new ReplicaOptions());
        Assert.Equal("1", Get(fleet, fleet.Leader, "a"));
        Assert.All(fleet.Nodes.Where(node => node != fleet.Leader), node => Assert.Equal(Waits, Get(fleet, node, "a")));

        fleet.Run(Raft.Raft.LeaseMs / 2);
        Assert.Equal(Waits, Get(fleet, fleet.Leader, "a"));
        RenewLease(fleet);
        Assert.Equal("1", Get(fleet, fleet.Leader, "a"));
    }

    [Fact]
    public void Without_the_option_every_read_waits()
    {
        var fleet = Fleet.Led(3);
        RenewLease(fleet);
        Assert.Equal(Waits, Get(fleet, fleet.Leader, "a"));
    }

    [Fact, Trait("Hazard", "30")]
    public void A_leader_needs_no_lease_once_it_is_the_only_voter()
    {
        var fleet = Fleet.Led(2);
        var leader = fleet.Leader;
        var follower = fleet.Nodes.Single(node => node != leader);
        fleet.Result(fleet.Execute(leader, Command.Put(B("a"), B("1"))));
        Assert.Equal(Waits, Get(fleet, leader, "a"));

        Assert.Equal(ChangeOutcome.Accepted, leader.Replica!.RemoveMember(follower.Id, fleet.Clock(leader)));
        fleet.Step(leader);
        Assert.Equal(Waits, Get(fleet, leader, "a")); // The configuration is joint.

        fleet.Run(100);
        Assert.Equal("1", Get(fleet, leader, "a"));
        Assert.Equal(Waits, Get(fleet, follower, "a"));
    }

    [Fact, Trait("Hazard", "30")]
    public void A_read_waits_while_a_committed_entry_is_not_applied()
    {
        var fleet = Leased(new ReplicaOptions { ApplyBytesPerFlush = 1 });
        var leader = fleet.Leader.Replica!;
        var write = fleet.Execute(fleet.Leader, Batches.Batch("SET {a}b 2", "SET {a}c 2", "SET a 2"));
        fleet.Until(() => leader.LastApplied < leader.Raft.CommitIndex);
        Assert.True(leader.Raft.HoldsLease(fleet.Now));
        Assert.Equal(Waits, Get(fleet, fleet.Leader, "{a}other"));
        fleet.Result(write);
        Assert.Equal("2", Get(fleet, fleet.Leader, "a"));
    }

    [Fact]
    public void A_record_that_has_expired_only_by_the_clock_is_neither_shown_nor_missing()
    {
        var fleet = Leased(new ReplicaOptions());
        var leader = fleet.Leader;
        fleet.Result(fleet.Execute(leader, Command.Put(B("brief"), B("2"), ttlMs: 5)));
        Assert.Equal("2", Get(fleet, leader, "brief"));

        Fleet.Isolate(leader); // So no entry can advance the log time.
        fleet.Run(6);
        Assert.Equal("1", Get(fleet, leader, "a"));
        Assert.Equal(Waits, Get(fleet, leader, "brief"));
    }

    [Fact]
    public void Reads_between_two_flushes_share_the_budget_of_one_flush()
    {
        var fleet = Leased(new ReplicaOptions { ReadBytesPerFlush = 1000 });
        var answers = Enumerable.Range(0, 100).Select(_ => Get(fleet, fleet.Leader, "a")).ToArray();
        Assert.InRange(answers.Count(static answer => answer == "1"), 1, 10);
        fleet.Step(fleet.Leader);
        Assert.Equal("1", Get(fleet, fleet.Leader, "a"));
    }

    // Three replicas with the record a = 1, whose leader has just got a lease.
    private static Fleet Leased(ReplicaOptions options)
    {
        var fleet = Fleet.Led(3, options with { Raft = options.Raft with { ReadsByLease = true } });
        fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B("a"), B("1"))));
        RenewLease(fleet);
        return fleet;
    }

    private static void RenewLease(Fleet fleet)
    {
        fleet.Result(fleet.Get(fleet.Leader, "a"));
        fleet.Run(3);
    }

    private static string Get(Fleet fleet, FleetNode node, string key)
    {
        var read = new RedisRead { Head = new BatchHead(BatchForm.SubBatch, default, RedisBatch.MaxReplyBytes, false) };
        Batches.ArgumentsOf($"GET {key}").CopyTo(read.Add(DataCommand.Find("get"u8)!, Slot.Of(B(key)), arguments: 2));
        if (!node.Replica!.Admission.TryReadAtOnce(read, Instant.Never, fleet.Clock(node), out var result))
        {
            return Waits;
        }

        var replies = result.Value;
        Assert.True(RedisBatch.TryTakeReply(ref replies, out var reply, out _));
        return Text(reply).Split("\r\n")[1];
    }
}
