using Flotilla.Contracts.Http;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Raft;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Parts;

/// <summary>The disk has a reserve of 100 bytes. It has so little space that it is checked every 100 ms.</summary>
public sealed class DiskMonitorTests
{
    private readonly ClusterLog _log = new();
    private readonly List<Exception> _failures = [];
    private readonly Obstacles _obstacles = new(NullLogger.Instance);

    [SimulatedTheory, Trait("Hazard", "16")]
    [InlineData(typeof(UnauthorizedAccessException))]
    [InlineData(typeof(IOException))]
    public async Task While_a_disk_can_t_be_asked_for_its_free_space_the_last_answer_counts_and_operators_see_why(Type type)
    {
        var (free, fails) = (99L, false);
        await using var monitor = NewMonitor(() => fails ? throw (Exception)Activator.CreateInstance(type, "what the disk said")! : free);
        Start(monitor);
        fails = true;
        await Claim.WithinAsync(0.11, () => _obstacles.Warnings.Count > 0, "the failure is told");
        Assert.StartsWith(
            "reading the free disk space fails, and is tried again: what the disk said", Assert.Single(_obstacles.Warnings),
            StringComparison.Ordinal);
        Assert.True(monitor.IsLow);

        // That the log can't grow counts meanwhile, too.
        monitor.SpareTried(new IOException("no file is made"));
        await Claim.WithinAsync(0.001, () => monitor.Refusal!.Contains("no file is made", StringComparison.Ordinal), "the log can't grow");
        monitor.SpareTried(null);
        free = 1000;
        fails = false;
        await Claim.WithinAsync(0.11, () => !monitor.IsLow && _obstacles.Warnings.Count == 0, "the disk answers again");
        Assert.Empty(_failures);
    }

    [SimulatedFact, Trait("Hazard", "16")]
    public async Task A_defect_in_the_check_ends_the_node_once_and_the_check()
    {
        var checks = 0;
        await using var monitor = NewMonitor(() => ++checks == 1 ? 1000 : throw new InvalidOperationException("what the disk said"));
        Start(monitor);
        await Claim.WithinAsync(0.11, () => _failures.Count > 0, "the failure is told");
        Assert.Contains("what the disk said", Assert.IsType<NodeFailedException>(_failures.Single()).Message, StringComparison.Ordinal);
        await Claim.PassAsync(3);
        Assert.Equal(2, checks);
        Assert.Single(_failures);
    }

    [SimulatedFact]
    public async Task A_failure_to_hand_over_is_told_too()
    {
        await using var monitor = NewMonitor(static () => 10);
        monitor.Start(
            static () => throw new ArithmeticException("no heir"), static () => { }, static () => false, _obstacles, _failures.Add);
        Assert.Contains("no heir", Assert.IsType<NodeFailedException>(Assert.Single(_failures)).Message, StringComparison.Ordinal);
        Assert.True(monitor.IsLow);
    }

    [SimulatedFact]
    public async Task A_low_disk_objects_in_words_until_there_is_a_margin_of_free_space()
    {
        var free = 99L;
        await using var monitor = NewMonitor(() => free);
        Assert.Null(monitor.Refusal);
        Start(monitor);
        Assert.Contains("the disk of node n1 is nearly full", monitor.Refusal, StringComparison.Ordinal);
        Assert.Equal((StatusKinds.DiskNearlyFull, "n1"), (monitor.Problem?.Kind, monitor.Problem?.Node));
        free = 126;
        await Claim.WithinAsync(0.11, () => !monitor.IsLow, "there is free space again");
        Assert.Null(monitor.Refusal);
        Assert.Empty(_failures);
    }

    [SimulatedFact, Trait("Hazard", "16")]
    public async Task Below_half_of_its_reserve_a_disk_is_full_and_ends_to_be_so_by_itself()
    {
        var free = 60L;
        await using var monitor = NewMonitor(() => free);
        Start(monitor);
        Assert.Equal((true, false), (monitor.IsLow, monitor.IsFull));
        Assert.Equal((true, false), (monitor.HasSpaceFor(10), monitor.HasSpaceFor(11)));
        Assert.DoesNotContain("does not follow", monitor.Refusal, StringComparison.Ordinal);
        free = 49;
        await Claim.WithinAsync(0.11, () => monitor.IsFull, "the disk is full");
        Assert.Contains("the disk of node n1 is nearly full", monitor.Refusal, StringComparison.Ordinal);
        Assert.Contains("does not follow the writes of other nodes", monitor.Refusal, StringComparison.Ordinal);

        // At the limit, and within the margin above it, the state stays.
        free = 61;
        await Claim.ThroughoutAsync(1, () => monitor.IsFull, "it stays full");
        free = 62;
        await Claim.WithinAsync(0.11, () => !monitor.IsFull, "entries are kept again");
        Assert.True(monitor.IsLow);
        Assert.DoesNotContain("does not follow", monitor.Refusal, StringComparison.Ordinal);
        free = 126;
        await Claim.WithinAsync(0.11, () => !monitor.IsLow, "there is free space again");
        Assert.Equal([2005, 2008, 2009, 2006], _log.Lines.Select(l => l.Id.Id));
    }

    [SimulatedFact, Trait("Hazard", "16")]
    public async Task A_compaction_may_use_its_reserve_but_new_records_may_not()
    {
        // The reserve is 100 bytes for the log, and as much as the records take for their compaction.
        var (free, records, compacting) = (410L, 300L, 0L);
        await using var monitor = new DiskMonitor(new NodeId("n1"), () => free, reserve: 100, NullLogger.Instance)
        {
            MeasureRecords = () => records,
            MeasureCompacting = () => compacting,
        };
        Start(monitor);

        (free, compacting) = (210, 200);
        await Claim.ThroughoutAsync(1, () => !monitor.IsLow, "the compaction leaves the disk as it was");
        (free, records) = (200, 310);
        await Claim.WithinAsync(0.11, () => monitor.IsLow, "the rest of the compaction's reserve is kept");
    }

    [SimulatedTheory, Trait("Hazard", "16")]
    [InlineData(0, 512)]
    [InlineData(0.25, 512 + 2000)]
    [InlineData(1, 8000)]
    public async Task The_reserve_has_space_for_a_second_copy_of_the_largest_replica(double copyShare, long reservedMiB)
    {
        var free = (reservedMiB << 20) + 100;
        await using var monitor = new DiskMonitor(new NodeId("n1"), () => free, reserve: 100, NullLogger.Instance)
        {
            MeasureRecords = static () => 8000L << 20,
            MeasureCopyShare = () => copyShare,
        };
        Start(monitor);
        Assert.False(monitor.IsLow);
        free--;
        await Claim.WithinAsync(0.11, () => monitor.IsLow, "new records are refused");
    }

    [SimulatedTheory, Trait("Hazard", "16")]
    [InlineData(1, 100, 100)]
    [InlineData(1, 8000, 8000)]
    [InlineData(3, 100, 300)]
    [InlineData(3, 8000, 8512)]
    public async Task The_last_replica_of_a_disk_at_its_limit_just_fits_on_an_equal_disk(int replicas, long replicaMiB, long reservedMiB)
    {
        await using var monitor = new DiskMonitor(
            new NodeId("n1"), () => ((replicaMiB + reservedMiB) << 20) + 100, reserve: 100, NullLogger.Instance)
        {
            MeasureRecords = () => (replicas - 1) * (replicaMiB << 20),
            MeasureCopyShare = () => 1.0 / Math.Max(1, replicas - 1),
        };
        Start(monitor);
        Assert.InRange(monitor.ReplicaSpace, replicaMiB << 20, (replicaMiB << 20) + 25);
    }

    [SimulatedFact]
    public async Task Without_its_data_directory_a_node_takes_nothing_until_it_is_back()
    {
        var isThere = true;
        await using var monitor = NewMonitor(static () => 1000, () => isThere);
        Start(monitor);
        Assert.False(monitor.IsLow);
        isThere = false;
        await Claim.WithinAsync(0.11, () => monitor.IsFull, "the directory is missed");
        Assert.Contains("the data directory of node n1 was deleted or replaced", monitor.Refusal, StringComparison.Ordinal);
        Assert.Equal([2022], _log.Lines.Select(l => l.Id.Id));
        isThere = true;
        await Claim.WithinAsync(0.11, () => !monitor.IsLow && !monitor.IsFull, "it is back");
    }

    private DiskMonitor NewMonitor(Func<long> freeBytes, Func<bool>? isInPlace = null) =>
        new(new NodeId("n1"), freeBytes, reserve: 100, _log.Of(SimulatedProcess.Running).CreateLogger(""))
        {
            IsInPlace = isInPlace ?? (static () => true),
        };

    private void Start(DiskMonitor monitor) =>
        monitor.Start(static () => { }, static () => { }, static () => false, _obstacles, _failures.Add);
}
