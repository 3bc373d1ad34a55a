using Flotilla.Primitives;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole clusters under faults, from many seeds.</summary>
public sealed class SimulationTests
{
    private const ulong SeedWithMoves = SimulationOptions.FirstWithMoves;
    private const ulong SeedWithModes = SimulationOptions.FirstWithModes;
    private const ulong SeedWithRegisters = SimulationOptions.FirstWithRegisters;

    /// <summary>Seeds to use instead of the usual ones, for example <c>FLOTILLA_SEEDS=1000..1999</c>.</summary>
    private static readonly string? Range = Environment.GetEnvironmentVariable("FLOTILLA_SEEDS");

    [Fact]
    public void Clusters_under_all_faults_stay_safe_and_heal()
    {
        if (Range?.Split("..").Select(ulong.Parse).ToArray() is [var first, var last])
        {
            new SeedBlock(first, last - first + 1).Pass(new Coverage());
            return;
        }

        var block = SeedBlock.Of(1, quick: 24, full: 48, soak: 200);
        var totals = block.Pass(CoverageOfAllFaults());
        if (Quick.IsOn)
        {
            return; // Its seeds are too few for an average.
        }

        // Clients were served in spite of the faults.
        var seeds = (long)block.Count;
        Assert.True(totals["elections"] > 10 * seeds, $"{totals["elections"]} elections");
        Assert.True(totals["ok"] > 1000 * seeds, $"{totals["ok"]} operations succeeded");
        Assert.True(totals["unknown"] > 5 * seeds, $"{totals["unknown"]} operations ended unknown");
    }

    [Fact]
    [Trait("Hazard", "37")]
    [Trait("Hazard", "38")]
    [Trait("Hazard", "39")]
    [Trait("Hazard", "40")]
    [Trait("Hazard", "41")]
    [Trait("Hazard", "42")]
    [Trait("Hazard", "43")]
    [Trait("Hazard", "44")]
    public void While_slots_move_under_all_faults_each_has_one_owner_nothing_is_lost_or_doubled_and_in_the_end_all_are_at_home()
    {
        Assert.True(SimulationOptions.For(SeedWithMoves).Moves);
        string[] events =
        [
            "shard born", "shard leaves", "shard returns", "meddling",
            "struck moves", "strike at Begin", "strike at Receive", "strike at Stage", "strike at Prepare", "strike at Freeze",
            "accepted move", "unfrozen move", "step Cancel", "step Abort", "step Purge",
            "slot moving", "not owner", "write in doubt follows its slot", "flipped bit in gossip", "installed stream",
            "wrong map", "session opened ahead", "page", "page of several rounds", "rushed write", "replica taken away",
            "source left uninformed",
        ];
        var wanted = Coverage.Of(events).And(100, "accepted move");
        SeedBlock.Of(SeedWithMoves, quick: 3, full: 12, soak: 24).Pass(wanted);
    }

    [Fact]
    [Trait("Hazard", "45")]
    [Trait("Hazard", "46")]
    [Trait("Hazard", "47")]
    [Trait("Hazard", "48")]
    [Trait("Hazard", "49")]
    [Trait("Hazard", "52")]
    public void While_shards_switch_between_raft_sync_and_chain_under_all_faults_what_is_acknowledged_is_where_its_mode_says()
    {
        Assert.True(SimulationOptions.For(SeedWithModes).Modes);
        string[] events =
            ["switch to Raft", "switch to Sync", "switch to Chain", "accepted move", "old leader", "old tail", "stopped relay"];
        var wanted = Coverage.Of(events).And(500, "acknowledged by all in sync", "replica unavailable").And(150, "passed on");
        SeedBlock.Of(SeedWithModes, quick: 3, full: 6, soak: 12).Pass(wanted);
    }

    [Fact]
    [Trait("Hazard", "12")]
    [Trait("Hazard", "34")]
    [Trait("Hazard", "48")]
    [Trait("Hazard", "50")]
    [Trait("Hazard", "51")]
    [Trait("Hazard", "52")]
    public void Every_mode_keeps_what_it_promises_while_shards_switch_between_all_five_under_all_faults()
    {
        Assert.True(SimulationOptions.For(SeedWithRegisters).Registers);
        string[] events =
        [
            "switch to Quorum", "switch to Async",
            "epoch Opened", "epoch Sealed", "epoch Merged", "epoch Ended",
            "strike at Opened", "strike at Sealed", "strike at Ended",
            "acknowledged by registers", "named register write unclear", "same register write again", "in other mode",
            "checkpoint", "accepted move", "page", "users changed in an epoch",
        ];
        string[] modes = ["Raft", "Sync", "Chain", "Quorum", "Async"];
        var switches = modes.SelectMany(from => modes.Where(to => to != from).Select(to => $"{from} to {to}"));
        var wanted = Coverage.Of([.. events, .. switches]).And(30, "epoch Ended").And(250, "acknowledged by registers");
        SeedBlock.Of(SeedWithRegisters, quick: 5, full: 14, soak: 28).Pass(wanted);
    }

    [Fact]
    [Trait("Hazard", "34")]
    [Trait("Hazard", "37")]
    public void While_counters_give_to_each_other_by_atomic_batches_under_all_faults_their_sum_never_changes()
    {
        string[] events =
        [
            "retry in a session", "retry under a key", "accepted move", "switch to Sync", "installed stream",
            "users changed", "users copied",
        ];
        var wanted = Coverage.Of(events).And(1_000, "transfer").And(250, "doomed transfer");
        SeedBlock.Of(SimulationOptions.FirstWithTransfers, quick: 2, full: 6, soak: 12).Pass(wanted);
    }

    [Fact]
    [Trait("Hazard", "8")]
    [Trait("Hazard", "35")]
    [Trait("Hazard", "37")]
    public void However_long_a_cluster_was_down_a_write_that_is_repeated_happens_once_and_records_expire_in_time()
    {
        string[] events =
        [
            "long outage", "suspended cluster", "clock hours ahead", "wall clock jump", "installed stream", "accepted move",
            "record expired", "record not yet expired",
        ];
        var wanted = new Coverage().And(5, events).And(300, "repeated after an outage");
        SeedBlock.Of(SimulationOptions.FirstWithOutages, quick: 2, full: 16, soak: 32).Pass(wanted);
    }

    [Fact]
    [Trait("Hazard", "33")]
    public void Without_leases_reads_are_linearizable_whatever_the_clocks_do()
    {
        string[] events = ["stopped clock", "crawling clock", "racing clock", "reading leader deposed", "reading leader suspended"];
        SeedBlock.Of(SimulationOptions.FirstWithBrokenClocks, quick: 1, full: 6, soak: 12).Pass(Coverage.Of(events));
    }

    [Fact]
    [Trait("Hazard", "32")]
    [Trait("Hazard", "33")]
    public void No_leader_is_replaced_during_its_lease_while_clocks_drift_by_a_tenth()
    {
        string[] events =
        [
            "reading leader deposed", "reading leader suspended", "voters restarted at once", "deaf leader transfers", "late TimeoutNow",
            "add", "remove", "recovery", "quiet", "switch to Chain",
        ];
        var wanted = Coverage.Of(events).And(10_000, "step with a lease");
        SeedBlock.Of(SimulationOptions.FirstWithLeases, quick: 3, full: 12, soak: 24).Pass(wanted);
    }

    [Theory]
    [InlineData(4_800_132)]
    [InlineData(4_800_174)]
    public void The_client_of_a_clock_strike_writes_nothing_that_a_recovery_may_lose(ulong seed) =>
        Assert.Null(Simulation.Run(seed).Failure);

    [Fact]
    [Trait("Hazard", "73")]
    public void Replicas_that_must_fetch_most_records_from_their_disks_keep_every_promise()
    {
        string[] events =
        [
            "read", "read for apply", "read for registers", "failed read", "failed checkpoint of records",
            "accepted move", "step Purge", "epoch Ended", "recovery", "transfer", "installed stream",
        ];
        SeedBlock.Of(SimulationOptions.FirstWithCaches, quick: 3, full: 10, soak: 20).Pass(Coverage.Of(events));
    }

    [Fact]
    [Trait("Hazard", "25")]
    public void Streams_end_and_lose_nothing_whatever_interrupts_them()
    {
        string[] events = ["installed stream", "strike at a stream", "damaged chunk", "failed import", "unreadable stream"];
        SeedBlock.Of(SimulationOptions.FirstWithStreams, quick: 2, full: 10, soak: 20).Pass(Coverage.Of(events));
    }

    [Fact]
    [Trait("Hazard", "70")]
    public void During_an_upgrade_under_all_faults_no_node_holds_what_its_release_cannot_read()
    {
        string[] events = ["start of the earlier release", "earlier release refuses its data", "format level raised", "ring upgraded"];
        SeedBlock.Of(SimulationOptions.FirstWithUpgrades, quick: 2, full: 10, soak: 20).Pass(Coverage.Of(events));
    }

    [Fact]
    public void Every_seed_but_those_of_upgrades_begins_as_a_new_cluster_does()
    {
        // The step is a prime, so that the sample meets all remainders by which seeds choose their settings.
        for (ulong seed = 1; seed < SimulationOptions.FirstWithUpgrades; seed += 97)
        {
            var options = SimulationOptions.For(seed);
            Assert.Equal((FormatLevel.Newest, Ring.Newest, false), (options.FirstLevel, options.FirstRing, options.MixedReleases));
        }
    }

    [Fact]
    [Trait("Hazard", "17")]
    public void A_rolled_back_disk_is_noticed_and_a_second_process_refused_and_neither_loses_anything()
    {
        string[] events = ["rolled-back disk", "wiped node is whole again", "second process", "second process refused"];
        SeedBlock.Of(SimulationOptions.FirstWithPastDisks, quick: 2, full: 12, soak: 12).Pass(new Coverage().And(4, events));
    }

    [Fact]
    [Trait("Hazard", "71")]
    [Trait("Hazard", "72")]
    public void After_a_majority_is_lost_the_survivor_keeps_all_that_it_held_and_the_lost_ones_are_shut_out_when_they_come_back()
    {
        string[] events = ["recovery", "recovery without a loss", "lost ones lead", "lost ones return", "restore"];
        SeedBlock.Of(SimulationOptions.FirstWithLostMajorities, quick: 2, full: 10, soak: 10).Pass(new Coverage().And(4, events));
    }

    [Fact]
    [Trait("Hazard", "71")]
    public void A_lost_node_that_the_survivor_never_met_is_shut_out_too() => Assert.Null(Simulation.Run(2_000_575).Failure);

    [Fact, Slow]
    [Trait("Hazard", "28")]
    public void A_node_that_comes_back_needs_one_snapshot_also_if_the_disk_wants_the_log_gone() =>
        Assert.Null(Simulation.Run(3_000_043).Failure);

    [Theory, Slow]
    [InlineData(21)]
    [InlineData(24)]
    [InlineData(61)]
    [InlineData(82)]
    [Trait("Hazard", "31")]
    public void The_refusal_of_a_heartbeat_from_before_a_restart_confirms_no_read(ulong seed) => Assert.Null(Simulation.Run(seed).Failure);

    [Theory, Slow]
    [InlineData(SeedWithRegisters)]
    [InlineData(2)]
    [InlineData(9)]
    [InlineData(SeedWithModes)]
    [InlineData(SeedWithMoves)]
    public void The_same_seed_gives_the_same_transcript(ulong seed)
    {
        using var first = new StringWriter { NewLine = "\n" };
        using var second = new StringWriter { NewLine = "\n" };
        Simulation.Run(seed, first, Short);
        Simulation.Run(seed, second, Short);
        Assert.True(first.ToString().Length > 100_000);
        AssertSame(first.ToString(), second.ToString());
    }

    /// <summary>
    /// Slots stayed frozen for ever once their target had retired without ever having heard of the move.
    /// </summary>
    [Fact, Slow, Trait("Hazard", "44")]
    public void Frozen_slots_are_served_again_when_their_target_retires() => Assert.Null(Simulation.Run(10_067).Failure);

    [Fact, Slow]
    public void Of_two_changes_of_users_from_one_version_the_second_has_no_effect_though_it_changes_more() =>
        Assert.Null(Simulation.Run(3_000_004).Failure);

    [Fact]
    public void A_transcript_does_not_change_the_run()
    {
        var silent = Simulation.Run(7, null, Short);
        using var transcript = new StringWriter { NewLine = "\n" };
        var reported = Simulation.Run(7, transcript, Short);
        Assert.Equal(silent.Counts, reported.Counts);
        Assert.Equal(silent.History, reported.History);
    }

    [Fact]
    public void Different_seeds_give_different_runs()
    {
        var one = Simulation.Run(2, null, Short);
        var other = Simulation.Run(4, null, Short);
        Assert.NotEqual(one.History, other.History);
    }

    [Fact]
    public void A_quiet_cluster_answers_everything()
    {
        var result = Simulation.Run(2, null, options => options with
        {
            Seconds = 20,
            FaultEveryMs = 1_000_000_000,
            HasPrescribedFault = false,
            Noise = 0,
            Lasting = false,
            ThinkMs = 80,
        });
        Assert.Null(result.Failure);
        Assert.Equal(0, result.Counts["unknown"]);
        Assert.Equal(0, result.Counts["fail"]);
        Assert.True(result.Counts["ok"] > 500);
        Assert.Equal(SimulationOptions.For(2).Shards, result.Counts["elections"]);
    }

    [Theory]
    [InlineData(1UL)]
    [InlineData(2UL)]
    [InlineData(SeedWithMoves)]
    [InlineData(SeedWithModes)]
    [InlineData(SeedWithRegisters)]
    [InlineData(SimulationOptions.FirstWithTransfers)]
    public void Replicas_that_pause_after_every_command_stay_safe(ulong seed)
    {
        var result = Simulation.Run(seed, change: static all => Short(all) with { Replica = all.Replica with { ApplyBytesPerFlush = 1 } });
        Assert.Null(result.Failure);
    }

    private static SimulationOptions Short(SimulationOptions options) => options with { Seconds = 15 };

    // The faults that seeds prescribe need not be listed.
    private static Coverage CoverageOfAllFaults()
    {
        string[] events =
        [
            "power loss", "kill", "torn batch", "wipe", "fetch", "damage", "damage refused",
            "checkpoint of records", "torn checkpoint of records", "installed stream", "change of mind", "add", "remove",
            "wiped node is whole again",
            "struck changes", "session", "session expired", "write without capacity for a session",
            "retry in a session", "retry under a key", "answered after a retry", "answered after retries",
            "quiet", "woken", "leader silent", "quorum silent",
        ];
        string[] lasting =
        [
            "one-way partition", "broken link", "mute", "deaf", "bridge", "flapping", "stalled disk", "stopped", "overloaded", "dead",
            "left behind", "removal", "promotion", "loss",
        ];
        return Coverage.Of(lasting.Select(static trouble => $"lasting {trouble}")).And(5, events).And(1500, "asked in lasting trouble");
    }

    private static void AssertSame(string first, string second)
    {
        if (!string.Equals(first, second, StringComparison.Ordinal))
        {
            var lines = first.Split('\n').Zip(second.Split('\n')).First(pair => pair.First != pair.Second);
            Assert.Fail($"The transcripts part at:\n  {lines.First}\n  {lines.Second}");
        }
    }
}
