using System.Diagnostics;
using Flotilla.Testing;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole clusters under faults, from many seeds. scripts/soak.sh takes twice as many where slots move or modes change.</summary>
public sealed class SimulationTests
{
    private const ulong FirstSeeds = 200;
    private const ulong SeedWithMoves = SimulationOptions.FirstWithMoves;
    private const ulong SeedsWithMoves = 12;
    private const ulong SeedWithModes = SimulationOptions.FirstWithModes;
    private const ulong SeedsWithModes = 6;
    private const ulong SeedWithRegisters = SimulationOptions.FirstWithRegisters;
    private const ulong SeedsWithRegisters = 14;
    private static readonly int Rounds = Soak.IsOn ? 2 : 1;

    /// <summary>Seeds to use instead of the usual ones, for example <c>FLOTILLA_SEEDS=1000..1999</c>.</summary>
    private static readonly string? Range = Environment.GetEnvironmentVariable("FLOTILLA_SEEDS");

    [Fact]
    public void Clusters_under_all_faults_stay_safe_and_heal()
    {
        var bounds = Range?.Split("..").Select(ulong.Parse).ToArray();
        var totals = RunAll(bounds?[0] ?? 1, bounds?[1] ?? FirstSeeds);
        if (Range is null)
        {
            AssertThatMuchHappened(totals);
        }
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
        var totals = RunFrom(SeedWithMoves, SeedsWithMoves);
        string[] events =
        [
            "shard born", "shard leaves", "shard returns", "meddling",
            "struck moves", "strike at Begin", "strike at Receive", "strike at Stage", "strike at Prepare", "strike at Freeze",
            "accepted move", "unfrozen move", "step Cancel", "step Abort", "step Purge",
            "slot moving", "not owner", "write in doubt follows its slot", "flipped bit in gossip", "installed snapshot",
            "wrong map", "session opened ahead", "page", "page of several rounds", "rushed write", "replica taken away",
            "source left in the dark", "ring upgraded",
        ];
        Assert.All(
            events,
            what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} happened {totals.GetValueOrDefault(what)} times"));
        Assert.True(totals["accepted move"] > 100 * Rounds, $"{totals["accepted move"]} moves");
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
        var totals = RunFrom(SeedWithModes, SeedsWithModes);
        Assert.All(
            ["switch to Raft", "switch to Sync", "switch to Chain", "accepted move", "old leader", "old tail", "stopped relay"],
            what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} happened {totals.GetValueOrDefault(what)} times"));
        Assert.True(totals["acknowledged by all in sync"] > 500 * Rounds, $"{totals["acknowledged by all in sync"]} acknowledged by all");
        Assert.True(totals["passed on"] > 150 * Rounds, $"{totals["passed on"]} messages passed on");
        Assert.True(totals["replica unavailable"] > 500 * Rounds, $"{totals["replica unavailable"]} refused");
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
        var totals = RunFrom(SeedWithRegisters, SeedsWithRegisters);
        string[] events =
        [
            "switch to Quorum", "switch to Async",
            "epoch Opened", "epoch Sealed", "epoch Merged", "epoch Ended",
            "strike at Opened", "strike at Sealed", "strike at Ended",
            "acknowledged by registers", "named register write unclear", "same register write again", "in other mode",
            "checkpoint", "accepted move", "page", "users changed in an epoch",
        ];
        Assert.All(
            events,
            what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} happened {totals.GetValueOrDefault(what)} times"));
        string[] modes = ["Raft", "Sync", "Chain", "Quorum", "Async"];
        var pairs = modes.SelectMany(from => modes.Select(to => $"{from} to {to}")).Where(pair => totals.ContainsKey(pair)).ToArray();
        Assert.True(pairs.Length >= 18, $"of twenty switches these were done: {string.Join(", ", pairs)}");
        Assert.True(totals["epoch Ended"] > 30 * Rounds, $"{totals["epoch Ended"]} epochs ended");
        Assert.True(totals["acknowledged by registers"] > 250 * Rounds, $"{totals["acknowledged by registers"]} writes by registers");
    }

    [Fact]
    [Trait("Hazard", "34")]
    [Trait("Hazard", "37")]
    public void While_counters_give_to_each_other_by_atomic_batches_under_all_faults_their_sum_never_changes()
    {
        var totals = RunFrom(SimulationOptions.FirstWithTransfers, 6);
        string[] events =
        [
            "retry in a session", "retry under a key", "accepted move", "switch to Sync", "installed snapshot",
            "users changed", "users copied",
        ];
        Assert.All(events, what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} did not happen"));
        Assert.True(
            totals["transfer"] > 1_000 * Rounds && totals["doomed transfer"] > 250 * Rounds,
            $"{totals["transfer"]} and {totals["doomed transfer"]}");
    }

    [Fact]
    [Trait("Hazard", "8")]
    [Trait("Hazard", "35")]
    [Trait("Hazard", "37")]
    public void However_long_a_cluster_was_down_a_write_that_is_repeated_happens_once_and_records_expire_in_time()
    {
        var totals = RunFrom(SimulationOptions.FirstWithOutages, 16);
        string[] events =
        [
            "long outage", "suspended cluster", "clock hours ahead", "wall clock jump", "installed snapshot", "accepted move",
            "record expired", "record not yet expired",
        ];
        Assert.All(
            events,
            what => Assert.True(totals.GetValueOrDefault(what) >= 5, $"{what} happened {totals.GetValueOrDefault(what)} times"));
        Assert.True(totals["repeated after an outage"] > 300 * Rounds, $"{totals["repeated after an outage"]} repeated after an outage");
    }

    [Fact]
    [Trait("Hazard", "33")]
    public void Without_leases_reads_are_linearizable_whatever_the_clocks_do()
    {
        var totals = RunFrom(SimulationOptions.FirstWithBrokenClocks, 6);
        string[] events = ["stopped clock", "crawling clock", "racing clock", "reading leader deposed", "reading leader suspended"];
        Assert.All(events, what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} did not happen"));
    }

    [Fact]
    [Trait("Hazard", "32")]
    [Trait("Hazard", "33")]
    public void No_leader_is_replaced_during_its_lease_while_clocks_drift_by_a_tenth()
    {
        var totals = RunFrom(SimulationOptions.FirstWithLeases, 12);
        string[] events =
        [
            "reading leader deposed", "reading leader suspended", "voters restarted at once", "deaf leader transfers", "late TimeoutNow",
            "add", "remove", "recovery", "quiet", "switch to Chain",
        ];
        Assert.All(events, what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} did not happen"));
        Assert.True(totals["step with a lease"] > 10_000, $"{totals["step with a lease"]} steps with a lease");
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
        var totals = RunFrom(SimulationOptions.FirstWithCaches, 10);
        string[] events =
        [
            "read", "read for apply", "read for registers", "failed read", "failed checkpoint of records",
            "accepted move", "step Purge", "epoch Ended", "recovery", "transfer", "installed snapshot",
        ];
        Assert.All(events, what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} did not happen"));
    }

    [Fact]
    [Trait("Hazard", "25")]
    public void Streams_end_and_lose_nothing_whatever_interrupts_them()
    {
        var totals = RunFrom(SimulationOptions.FirstWithStreams, 10);
        string[] events = ["installed stream", "strike at a stream", "damaged chunk", "failed import", "unreadable stream"];
        Assert.All(events, what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} did not happen"));
    }

    [Fact]
    [Trait("Hazard", "17")]
    public void A_rolled_back_disk_is_noticed_and_a_second_process_refused_and_neither_loses_anything()
    {
        var totals = RunAll(SimulationOptions.FirstWithPastDisks, SimulationOptions.FirstWithPastDisks + 11);
        Assert.All(
            ["rolled-back disk", "wiped node is whole again", "second process", "second process refused"],
            what => Assert.True(totals.GetValueOrDefault(what) >= 4, $"{what} happened {totals.GetValueOrDefault(what)} times"));
    }

    [Fact]
    [Trait("Hazard", "71")]
    [Trait("Hazard", "72")]
    public void After_a_majority_is_lost_the_survivor_keeps_all_that_it_held_and_the_lost_ones_are_shut_out_when_they_come_back()
    {
        var totals = RunAll(SimulationOptions.FirstWithLostMajorities, SimulationOptions.FirstWithLostMajorities + 9);
        string[] events = ["recovery", "recovery without a loss", "lost ones lead", "lost ones return", "restore"];
        Assert.All(
            events,
            what => Assert.True(totals.GetValueOrDefault(what) >= 4, $"{what} happened {totals.GetValueOrDefault(what)} times"));
    }

    [Fact]
    [Trait("Hazard", "71")]
    public void A_lost_node_that_the_survivor_never_met_is_shut_out_too() => Assert.Null(Simulation.Run(2_000_575).Failure);

    [Fact]
    [Trait("Hazard", "28")]
    public void A_node_that_comes_back_needs_one_snapshot_also_if_the_disk_wants_the_log_gone() =>
        Assert.Null(Simulation.Run(3_000_043).Failure);

    [Theory]
    [InlineData(21)]
    [InlineData(24)]
    [InlineData(61)]
    [InlineData(82)]
    [Trait("Hazard", "31")]
    public void The_refusal_of_a_heartbeat_from_before_a_restart_confirms_no_read(ulong seed) => Assert.Null(Simulation.Run(seed).Failure);

    [Theory]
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
    [Fact, Trait("Hazard", "44")]
    public void Frozen_slots_are_served_again_when_their_target_retires() => Assert.Null(Simulation.Run(10_067).Failure);

    [Fact]
    public void Of_two_changes_of_users_from_one_version_the_second_has_no_effect_though_it_changes_more() =>
        Assert.Null(Simulation.Run(3_000_004).Failure);

    [Fact]
    public void A_transcript_does_not_change_the_run()
    {
        var silent = Simulation.Run(7, null, Short);
        using var transcript = new StringWriter { NewLine = "\n" };
        var told = Simulation.Run(7, transcript, Short);
        Assert.Equal(silent.Counts, told.Counts);
        Assert.Equal(silent.History, told.History);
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
            Noise = 0,
            Lasting = false,
            MixedReleases = false,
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

    internal static SortedDictionary<string, long> RunFrom(ulong first, ulong count) =>
        RunAll(first, first + ((ulong)Rounds * count) - 1);

    private static SortedDictionary<string, long> RunAll(ulong first, ulong last)
    {
        var clock = Stopwatch.StartNew();
        var totals = new SortedDictionary<string, long>(StringComparer.Ordinal);
        var failures = new List<SimulationResult>();
        foreach (var result in Seeds.Run(first, last))
        {
            if (result.Failure is not null)
            {
                failures.Add(result);
            }

            foreach (var (what, count) in result.Counts)
            {
                totals[what] = totals.GetValueOrDefault(what) + count;
            }
        }

        TestContext.Current.TestOutputHelper!.WriteLine(
            $"{clock.Elapsed.TotalSeconds:F0} s; {string.Join(", ", totals.Select(t => $"{t.Key} {t.Value}"))}");
        Assert.True(failures.Count == 0, string.Join('\n', failures.Select(f => $"seed {f.Seed}: {f.Failure}\nreplay with: {f.Replay}")));
        return totals;
    }

    private static SimulationOptions Short(SimulationOptions options) => options with { Seconds = 15 };

    // A run without failures only means something if there were many faults, and clients were served nevertheless.
    private static void AssertThatMuchHappened(SortedDictionary<string, long> totals)
    {
        string[] faults =
        [
            "split", "isolate leader", "one-way cut", "mute or deaf", "bridge", "storm", "detours",
            "power loss", "kill", "power loss everywhere", "torn batch", "pause",
            "slow disk", "stalled disk", "stalled disk without heirs", "failed sync", "clock drift", "wall clock jump",
            "transfer", "false hint", "leader churn", "deposed leader",
            "wipe", "fetch", "reluctance", "damage", "damage refused",
            "snapshot", "torn snapshot", "installed snapshot", "change of mind", "add", "remove", "wiped node is whole again",
            "struck changes", "gateway restart",
            "session", "session expired", "write without room for a session",
            "retry in a session", "retry under a key", "answered after a retry", "answered after retries",
            "quiet", "woken", "leader silent", "quorum silent",
        ];
        Assert.All(
            faults,
            fault => Assert.True(totals.GetValueOrDefault(fault) >= 5, $"{fault} happened {totals.GetValueOrDefault(fault)} times"));
        string[] lasting =
        [
            "one-way cut", "cut link", "mute", "deaf", "bridge", "flapping", "stalled disk", "stopped", "overloaded", "dead",
            "left behind",
            "removal", "promotion", "loss",
        ];
        Assert.All(lasting, trouble => Assert.True(
            totals.GetValueOrDefault($"lasting {trouble}") >= 1,
            $"{trouble} lasted {totals.GetValueOrDefault($"lasting {trouble}")} times"));
        Assert.True(totals["asked in lasting trouble"] > 1500, $"{totals["asked in lasting trouble"]} requests in lasting trouble");
        Assert.True(totals["elections"] > 2000, $"{totals["elections"]} elections");
        Assert.True(totals["ok"] > 200_000, $"{totals["ok"]} operations succeeded");
        Assert.True(totals["unknown"] > 1000, $"{totals["unknown"]} operations ended unknown");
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
