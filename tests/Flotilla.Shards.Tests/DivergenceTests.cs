using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests;

/// <summary>Replicas that differ are found, stop the writes of their shard, and keep their data until an operator chooses.</summary>
[Trait("Hazard", "8")]
public sealed class DivergenceTests
{
    // Three heartbeats: the leader's commit index, its checksum, and the marks.
    private const double FoundMs = 200;

    private static readonly ReplicaOptions ShortLog = new()
    {
        SnapshotLogBytes = 3000,
        Raft = new RaftOptions { LogTailBytes = 0, LogCacheBytes = 500 },
    };

    [Theory]
    [InlineData(ShardMode.Raft, 0), InlineData(ShardMode.Raft, 2), InlineData(ShardMode.Sync, 1), InlineData(ShardMode.Chain, 2)]
    public void A_replica_that_applies_something_else_is_found_at_once_and_writes_stop(ShardMode mode, int faulty)
    {
        var fleet = WithDefect(faulty, mode: mode);
        Assert.Equal(ResultCode.Ok, Put(fleet, "dropped"));
        fleet.Run(FoundMs);

        Assert.All(fleet.Nodes, node => Assert.Equal(faulty == 0 ? "n1 | n2 n3" : faulty == 1 ? "n1 n3 | n2" : "n1 n2 | n3", Sides(node)));
        Assert.Equal(ResultCode.ReplicaUnavailable, Put(fleet, "later"));
        fleet.Run(10_000);
        Assert.Equal(ResultCode.ReplicaUnavailable, fleet.Result(fleet.Execute(fleet.Leader, Command.Delete(B("first")))).Code);
        Assert.All(fleet.Nodes, node => Assert.Equal(node.HasDefect ? "first" : "dropped first", KeysOf(fleet, node)));
    }

    [Fact]
    public void Under_a_load_that_leaves_no_pause_it_is_found_too()
    {
        var fleet = WithDefect(2);
        _ = fleet.Execute(fleet.Leader, Command.Put(B("dropped"), B("v")));
        var last = default(RequestId);
        for (var i = 0; i < 100; i++)
        {
            last = fleet.Execute(fleet.Leader, Command.Put(B($"k{i}"), B("v")));
            fleet.Run(0.3);
        }

        Assert.Equal(ResultCode.ReplicaUnavailable, fleet.Result(last).Code);
    }

    [Fact]
    public void Only_the_side_of_the_leader_answers_linearizable_reads()
    {
        var fleet = Diverged();
        Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Get(fleet.Nodes[1], "dropped")).Code);
        Assert.Equal(ResultCode.NotLeader, fleet.Result(fleet.Get(fleet.Nodes[2], "dropped")).Code);
        Assert.False(fleet.Leader.Replica!.TransferLeadership(fleet.Nodes[2].Id, fleet.Clock(fleet.Leader)));
    }

    [Fact]
    public void After_a_restart_without_one_side_no_write_is_taken()
    {
        var fleet = Diverged();
        Array.ForEach(fleet.Nodes, Fleet.Kill);
        fleet.Start(fleet.Nodes[0]);
        fleet.Start(fleet.Nodes[1]);
        AwaitLeader(fleet);
        Assert.Equal(ResultCode.ReplicaUnavailable, Put(fleet, "later"));
        fleet.Run(10_000);
        Assert.Equal(ResultCode.ReplicaUnavailable, Put(fleet, "later"));
        Assert.Equal("n1 n2 | n3", Sides(fleet.Leader));
    }

    [Fact]
    public void Damage_that_was_only_in_memory_ends_with_a_restart()
    {
        var fleet = Diverged();
        Fleet.Kill(fleet.Nodes[2]);
        fleet.Nodes[2].HasDefect = false;
        fleet.Start(fleet.Nodes[2]);
        fleet.Run(1000);
        Assert.All(fleet.Nodes, static node => Assert.Null(Sides(node)));
        Assert.Equal(ResultCode.Ok, Put(fleet, "later"));
    }

    [Fact]
    public void Damage_that_is_in_a_checkpoint_outlasts_a_restart_and_no_snapshot_replaces_it()
    {
        var fleet = DamagedOnDisk(ShortLog);
        var odd = fleet.Nodes[2];
        odd.Replica!.Saves.RequestCheckpoint();
        fleet.Run(500);
        Fleet.Kill(odd);
        for (var i = 0; i < 10; i++)
        {
            fleet.Leader.Replica!.ProposeTime(fleet.Clock(fleet.Leader));
            fleet.Leader.Replica.Saves.RequestCheckpoint();
            fleet.Run(200);
        }

        Assert.True(fleet.Leader.Base.Index > odd.Checkpoint + 2);
        fleet.Start(odd);
        fleet.Run(10_000);
        Assert.Equal((0, "second"), (odd.SnapshotsInstalled, KeysOf(fleet, odd)));
        Assert.Equal(ResultCode.ReplicaUnavailable, Put(fleet, "later"));
    }

    [Theory, InlineData(0), InlineData(2)]
    public void Writes_go_on_when_one_side_is_removed(int faulty)
    {
        var fleet = Diverged(faulty: faulty);
        Assert.Equal(ChangeOutcome.Accepted, fleet.Leader.Replica!.RemoveMember(fleet.Nodes[faulty].Id, fleet.Clock(fleet.Leader)));
        fleet.Run(2000);
        Assert.Null(Sides(fleet.Leader));
        Assert.Equal(ResultCode.Ok, Put(fleet, "later"));
        Assert.Equal("dropped first later", KeysOf(fleet, fleet.Leader));
    }

    [Fact]
    public void New_members_get_the_side_that_was_kept_although_the_log_gives_the_other()
    {
        var fleet = DamagedOnDisk(new ReplicaOptions());
        var kept = fleet.Nodes[2];
        Fleet.Kill(fleet.Nodes[0]);
        Fleet.Kill(fleet.Nodes[1]);
        fleet.Run(2000);
        Assert.True(kept.Replica!.Raft.Recover(fleet.Clock(kept).WallMs, fleet.Now, static _ => default));
        fleet.Step(kept);
        fleet.ConfirmSlots(kept);
        fleet.Run(2000);

        var added = fleet.Nodes[0];
        added.Wipe();
        fleet.Start(added);
        Assert.Equal(ChangeOutcome.Accepted, kept.Replica.AddMember(added.Id, added.Incarnation, "", fleet.Clock(kept)));
        fleet.Run(5000);
        Assert.Equal("second", KeysOf(fleet, added));
        Assert.Equal(ResultCode.Ok, Put(fleet, "later"));
    }

    [Fact]
    public void A_member_that_was_not_compared_keeps_the_marks()
    {
        var fleet = WithDefect(0);
        Fleet.Isolate(fleet.Nodes[2]);
        Assert.Equal(ResultCode.Ok, Put(fleet, "dropped"));
        fleet.Run(FoundMs);
        Assert.Equal("n1 n3 | n2", Sides(fleet.Leader));

        Fleet.Kill(fleet.Nodes[0]);
        Fleet.Rejoin(fleet.Nodes[2]);
        fleet.Run(5000);
        Assert.Equal(ResultCode.ReplicaUnavailable, Put(fleet, "later"));
        fleet.Start(fleet.Nodes[0]);
        fleet.Run(2000);
        Assert.Equal("n1 | n2 n3", Sides(fleet.Leader));
    }

    [Fact]
    public void A_shard_whose_replicas_differ_opens_no_register_epoch()
    {
        var fleet = Diverged();
        for (var i = 0; i < 20; i++)
        {
            _ = fleet.Leader.Replica!.Registers.SwitchMode(ShardMode.Async, force: false, fleet.Clock(fleet.Leader));
            fleet.Run(100);
        }

        Assert.All(fleet.Nodes, static node => Assert.False(node.Replica!.Registers.ServesByRegisters));
        Assert.Equal(ResultCode.ReplicaUnavailable, Put(fleet, "later"));
    }

    [Theory, InlineData(0), InlineData(1), InlineData(5)]
    [Trait("Hazard", "17")]
    public void A_witness_that_returns_after_an_unnoticed_rollback_keeps_its_writes_and_stops_the_shard(int writesOnTop)
    {
        var fleet = Checked(new Fleet(3) { MayDiffer = true });
        var (witness, rolledBack, behind) = (fleet.Nodes[0], fleet.Nodes[1], fleet.Nodes[2]);
        fleet.Run(2000);
        Fleet.Kill(behind);
        var before = rolledBack.Image();
        Assert.Equal(ResultCode.Ok, Put(fleet, "a"));
        Assert.Equal(ResultCode.Ok, Put(fleet, "b"));
        fleet.Run(2000);
        Fleet.Kill(witness);
        Fleet.Kill(rolledBack);
        before();
        fleet.Start(rolledBack);
        fleet.Start(behind);
        AwaitLeader(fleet);
        for (var i = 0; i < writesOnTop; i++)
        {
            Assert.Equal(ResultCode.Ok, Put(fleet, $"other{i}"));
        }

        fleet.Start(witness);
        fleet.Run(FoundMs);
        Assert.Equal("n1 | n2 n3", Sides(fleet.Leader));
        Assert.NotNull(Sides(witness));
        Assert.Equal(ResultCode.ReplicaUnavailable, Put(fleet, "later"));

        var steps = fleet.Steps;
        fleet.Run(10_000);
        Assert.InRange(fleet.Steps - steps, 0, 3000); // Heartbeats only.
        Assert.Equal("a b first", KeysOf(fleet, witness));

        // It can store none of the leader's entries, so it does not count when a removal asks who is left.
        Assert.False(fleet.Leader.Replica!.Raft.HasAnswered(witness.Id, 0));

        // The operator keeps the minority.
        Fleet.Kill(rolledBack);
        Fleet.Kill(behind);
        fleet.Run(2000);
        Assert.True(witness.Replica!.Raft.Recover(fleet.Clock(witness).WallMs, fleet.Now, static _ => default));
        fleet.Step(witness);
        fleet.ConfirmSlots(witness);
        Assert.Equal(ResultCode.Ok, Put(fleet, "later"));
        Assert.Equal("a b first later", KeysOf(fleet, witness));
    }

    [Fact]
    [Trait("Hazard", "17")]
    public void A_witness_is_compared_before_it_gets_a_snapshot_if_the_leader_still_has_one_of_its_indexes()
    {
        var fleet = Checked(new Fleet(3, new ReplicaOptions { Raft = new RaftOptions { LogTailBytes = 0 } }) { MayDiffer = true });
        var (witness, rolledBack, behind) = (fleet.Nodes[0], fleet.Nodes[1], fleet.Nodes[2]);
        fleet.Run(2000);
        Fleet.Kill(behind);
        var before = rolledBack.Image();
        Assert.All(Enumerable.Range(0, 10), _ => Assert.Equal(ResultCode.Ok, Put(fleet, "a")));
        fleet.Run(2000);
        Fleet.Kill(rolledBack);
        _ = fleet.Execute(witness, Command.Put(B("uncommitted"), B("v")));
        fleet.Run(10);
        Fleet.Kill(witness);
        before();
        fleet.Start(rolledBack);
        fleet.Start(behind);
        AwaitLeader(fleet);
        for (var i = 0; i < 20; i++)
        {
            Assert.Equal(ResultCode.Ok, Put(fleet, "b"));
            if (i == 3)
            {
                fleet.Leader.Replica!.Saves.RequestCheckpoint();
                fleet.Run(500);
            }
        }

        fleet.Start(witness);
        fleet.Run(5000);
        Assert.Equal("a first", KeysOf(fleet, witness));
        Assert.Equal("n1 | n2 n3", Sides(fleet.Leader));
    }

    [Fact]
    public void Different_entries_under_one_index_and_term_are_found_in_an_idle_shard()
    {
        var fleet = Checked(new Fleet(3, isQuiet: true) { MayDiffer = true });
        fleet.Until(() => fleet.Leader.Replica!.Raft.IsQuiet);
        var odd = fleet.Nodes[2];
        Fleet.Kill(odd);

        // The same sizes: only the content differs.
        var at = odd.Log.FindLastIndex(static entry => entry.Payload.Span.IndexOf("value"u8) >= 0);
        var payload = odd.Log[at].Payload.ToArray();
        payload[payload.AsSpan().IndexOf("value"u8)] = (byte)'V';
        odd.Log[at] = odd.Log[at] with { Payload = payload };
        fleet.Start(odd);
        fleet.Run(FoundMs);
        Assert.Equal("n1 n2 | n3", Sides(fleet.Leader));
    }

    [Fact]
    public void Equal_replicas_stay_equal_through_snapshots_expiry_and_restarts()
    {
        var fleet = Fleet.Led(3, ShortLog);
        var away = fleet.Nodes[2];
        for (var i = 0; i < 300; i++)
        {
            if (i == 100)
            {
                Fleet.Kill(away);
                fleet.Run(500);
            }
            else if (i == 200)
            {
                fleet.Start(away);
            }

            var put = Command.Put(B($"k{i % 70}"), B($"{i}"), ttlMs: 20 * (i % 9));
            Assert.Equal(ResultCode.Ok, fleet.Result(fleet.Execute(fleet.Leader, put)).Code);
        }

        fleet.Run(5000);
        Assert.NotEqual(0, away.SnapshotsInstalled);
        Assert.All(fleet.Nodes, static node => Assert.Null(Sides(node)));
    }

    [Fact]
    public void The_checksum_of_a_log_never_changes()
    {
        var machine = new StateMachine(new Data.BTree(), AllSlots, level: ReplayRule.Checksums);
        Command[][] entries = [[Command.Put(B("a"), B("1"), ttlMs: 5), Command.Put(B("b"), B("2"))], [Command.Delete(B("b"))]];
        foreach (var commands in entries)
        {
            var index = machine.LastApplied.Next;
            new EntryRun(machine).Begin(
                new Entry(index, new Term(1), EntryKind.Command, CommandCodec.Encode(1000 * (long)index.Value, commands)), null);
        }

        Assert.Equal(new Checksum(new LogIndex(2), 8850111155315648785), machine.Checksum);
    }

    private static Fleet WithDefect(int faulty, ReplicaOptions? options = null, ShardMode mode = ShardMode.Raft)
    {
        var fleet = new Fleet(3, options, mode: mode) { MayDiffer = true };
        fleet.Nodes[faulty].HasDefect = true;
        fleet.Start(fleet.Nodes[faulty]);
        return Checked(fleet);
    }

    private static Fleet Diverged(ReplicaOptions? options = null, int faulty = 2)
    {
        var fleet = WithDefect(faulty, options);
        Assert.Equal(ResultCode.Ok, Put(fleet, "dropped"));
        fleet.Run(2000);
        return fleet;
    }

    // The record store of n3 has lost the key "first". All have the key "second".
    private static Fleet DamagedOnDisk(ReplicaOptions options)
    {
        var fleet = Checked(new Fleet(3, options) { MayDiffer = true });
        fleet.Run(100);
        Assert.True(fleet.Nodes[2].Replica!.Cache!.Records.Remove("first"u8));
        Assert.Equal(ResultCode.Ok, Put(fleet, "second"));
        fleet.Run(2000);
        return fleet;
    }

    // n1 leads, and the key "first" is written.
    private static Fleet Checked(Fleet fleet)
    {
        AwaitLeader(fleet);
        Assert.Same(fleet.Nodes[0], fleet.Leader);
        Assert.Equal(ResultCode.Ok, Put(fleet, "first"));
        return fleet;
    }

    private static void AwaitLeader(Fleet fleet) =>
        fleet.Until(() => fleet.Nodes.Count(static node => node.Replica is { Raft.AcceptsProposals: true }) == 1);

    private static ResultCode Put(Fleet fleet, string key) =>
        fleet.Result(fleet.Execute(fleet.Leader, Command.Put(B(key), B("value")))).Code;

    private static string? Sides(FleetNode node) =>
        node.Replica!.Raft.Divergence is { } sides ? $"{string.Join(' ', sides.One)} | {string.Join(' ', sides.Other)}" : null;

    private static string KeysOf(Fleet fleet, FleetNode node) => Keys(fleet.Pages[fleet.Scan(node, ScanOf(), stale: true)]);
}
