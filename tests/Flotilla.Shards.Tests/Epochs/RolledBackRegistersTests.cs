using Flotilla.Raft.Identity;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>A disk with older registers is put back. Only the leader knows how far they were, and the replica hears it late.</summary>
[Trait("Hazard", "17")]
public sealed class RolledBackRegistersTests
{
    // Shorter than the time for which a replica listens after its start, and than an election timeout.
    private const int LateMs = 250;

    [Fact]
    public void A_replica_is_no_part_of_a_majority_before_it_was_checked()
    {
        var (fleet, witness, victim, other) = Open(ShardMode.Quorum);
        var image = victim.Registers.Copy();
        Fleet.Isolate(other);
        WriteAndRollBack(fleet, witness, victim, image);
        Fleet.Isolate(witness);
        Fleet.Rejoin(other);
        fleet.Start(victim);
        var (ofVictim, ofOther) = (fleet.Get(victim, "k"), fleet.Get(other, "k"));
        fleet.Run(LateMs);
        Assert.Equal((null, null), (fleet.Code(ofVictim), fleet.Code(ofOther)));

        Fleet.Rejoin(witness);
        Assert.Equal("v", Text(fleet.Result(ofOther).Value));
        Assert.Equal(ResultCode.NotLeader, fleet.Result(ofVictim).Code);
        Assert.True(victim.Replica!.Raft.IsRolledBack);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void New_records_do_not_hide_the_missing_ones(bool isWrittenHere)
    {
        var (fleet, witness, victim, other) = Open(ShardMode.Async);
        WriteAndRollBack(fleet, witness, victim, victim.Registers.Copy());
        Fleet.Isolate(witness);
        fleet.Start(victim);
        var writes = new List<RequestId>();
        for (var i = 0; i < 5; i++)
        {
            writes.Add(fleet.Execute(isWrittenHere ? victim : other, Command.Put(B($"new{i}"), B("v"))));
            fleet.Run(LateMs / 5);
        }

        Fleet.Rejoin(witness);
        fleet.Until(() => victim.Replica!.Raft.IsRolledBack, maxMs: 1000);
        Assert.All(writes, write => Assert.Equal(isWrittenHere ? ResultCode.NotLeader : ResultCode.Ok, fleet.Result(write).Code));
    }

    [Theory, InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public void A_replica_with_a_sound_disk_serves_although_a_voter_never_answers(ShardMode mode)
    {
        var (fleet, _, restarted, dead) = Open(mode);
        Fleet.Kill(dead);
        Fleet.Kill(restarted);
        fleet.Start(restarted);
        var began = fleet.Now;
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(restarted, Command.Put(B("k"), B("v")))).Code);
        Assert.InRange(fleet.Now.MsSince(began), 600, 650);
    }

    [Theory, InlineData(Presence.Unknown), InlineData(Presence.Present)]
    public void A_witness_that_may_run_is_awaited(Presence presence)
    {
        var (fleet, witness, victim, other) = Open(ShardMode.Async);
        WriteAndRollBack(fleet, witness, victim, victim.Registers.Copy());
        Fleet.Isolate(victim);
        fleet.Start(victim);
        victim.Replica!.Raft.NotePresence(witness.Id, presence, fleet.Now);
        victim.Replica.Raft.NotePresence(other.Id, Presence.Absent, fleet.Now);
        var write = fleet.Execute(victim, Command.Put(B("new"), B("v")));
        fleet.Run(3000);
        Fleet.Rejoin(victim);
        Assert.Equal(ResultCode.NotLeader, fleet.Result(write).Code);
    }

    [Theory, InlineData(Presence.Absent, 0), InlineData(Presence.Doubtful, 600), InlineData(Presence.Present, 10_000)]
    public void The_wait_for_a_voter_that_never_answers_ends_by_what_is_known_of_it(Presence presence, int ms)
    {
        var (fleet, _, restarted, dead) = Open(ShardMode.Quorum);
        Fleet.Kill(dead);
        Fleet.Kill(restarted);
        fleet.Start(restarted);
        restarted.Replica!.Raft.NotePresence(dead.Id, Presence.Unknown, fleet.Now);
        fleet.Run(2000);
        restarted.Replica.Raft.NotePresence(dead.Id, presence, fleet.Now);
        var began = fleet.Now;
        fleet.Until(() => !restarted.Replica.Raft.IsListening);
        Assert.InRange(fleet.Now.MsSince(began), ms - 50, ms + 50);
    }

    [Fact]
    public void A_pause_of_the_process_does_not_count_against_a_voter()
    {
        var (fleet, _, restarted, dead) = Open(ShardMode.Quorum);
        Fleet.Kill(dead);
        Fleet.Kill(restarted);
        fleet.Start(restarted);
        restarted.Replica!.Raft.Tick(fleet.Now.PlusMs(60_000));
        Assert.Contains(dead.Id, restarted.Replica.Raft.AwaitedWitnesses);
    }

    [Fact]
    public void A_replica_that_serves_alone_goes_on_when_another_node_starts()
    {
        var (fleet, leader, restarted, _) = Open(ShardMode.Async);
        Array.ForEach(fleet.Nodes, Fleet.Kill);
        fleet.Start(restarted);
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(restarted, Command.Put(B("k"), B("v")))).Code);
        restarted.Replica!.Raft.NotePresence(leader.Id, Presence.Present, fleet.Now);
        Assert.True(restarted.Replica.Registers.ServesByRegisters);
    }

    private static void WriteAndRollBack(Fleet fleet, FleetNode witness, FleetNode victim, RegisterDiskOf image)
    {
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(witness, Command.Put(B("k"), B("v")))).Code);
        fleet.Run(LateMs); // A heartbeat tells the leader.
        Fleet.Kill(victim);
        victim.Registers = image;
    }

    private static (Fleet Fleet, FleetNode Leader, FleetNode One, FleetNode Other) Open(ShardMode mode)
    {
        var fleet = Fleet.Led(3, mode: mode);
        fleet.Until(() => fleet.Nodes.All(static n => n.Replica is { Registers.Epoch.Phase: EpochPhase.Open }));
        fleet.Run(2000);
        var followers = Array.FindAll(fleet.Nodes, n => n != fleet.Leader);
        return (fleet, fleet.Leader, followers[0], followers[1]);
    }
}
