using Flotilla.Contracts.Http;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Raft;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Parts;

/// <summary>The disk is checked once a second, and every 100 ms while it has less than twice the reserve of 100 bytes.</summary>
public sealed class DiskWatchTests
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
        await using var watch = Watch(() => fails ? throw (Exception)Activator.CreateInstance(type, "what the disk said")! : free);
        Start(watch);
        fails = true;
        await Claim.WithinAsync(0.11, () => _obstacles.Warnings.Count > 0, "the failure is told");
        Assert.StartsWith(
            "reading the free disk space fails, and is tried again: what the disk said", Assert.Single(_obstacles.Warnings),
            StringComparison.Ordinal);
        Assert.True(watch.IsLow);

        // That the log can't grow counts meanwhile, too.
        watch.SpareTried(new IOException("no file is made"));
        await Claim.WithinAsync(0.001, () => watch.Refusal!.Contains("no file is made", StringComparison.Ordinal), "the log can't grow");
        watch.SpareTried(null);
        free = 1000;
        fails = false;
        await Claim.WithinAsync(0.11, () => !watch.IsLow && _obstacles.Warnings.Count == 0, "the disk answers again");
        Assert.Empty(_failures);
    }

    [SimulatedFact, Trait("Hazard", "16")]
    public async Task A_defect_in_the_check_ends_the_node_once_and_the_check()
    {
        var checks = 0;
        await using var watch = Watch(() => ++checks == 1 ? 1000 : throw new InvalidOperationException("what the disk said"));
        Start(watch);
        await Claim.WithinAsync(1.01, () => _failures.Count > 0, "the failure is told");
        Assert.Contains("what the disk said", Assert.IsType<NodeFailedException>(_failures.Single()).Message, StringComparison.Ordinal);
        await Claim.PassAsync(3);
        Assert.Equal(2, checks);
        Assert.Single(_failures);
    }

    [SimulatedFact]
    public async Task A_failure_to_hand_over_is_told_too()
    {
        await using var watch = Watch(static () => 10);
        watch.Start(
            static () => throw new ArithmeticException("no heir"), static () => { }, static () => false, _obstacles, _failures.Add);
        Assert.Contains("no heir", Assert.IsType<NodeFailedException>(Assert.Single(_failures)).Message, StringComparison.Ordinal);
        Assert.True(watch.IsLow);
    }

    [SimulatedFact]
    public async Task A_low_disk_objects_in_words_until_there_is_a_margin_of_room()
    {
        var free = 99L;
        await using var watch = Watch(() => free);
        Assert.Null(watch.Refusal);
        Start(watch);
        Assert.Contains("the disk of node n1 is nearly full", watch.Refusal, StringComparison.Ordinal);
        Assert.Equal((StatusKinds.DiskNearlyFull, "n1"), (watch.Problem?.Kind, watch.Problem?.Node));
        free = 126;
        await Claim.WithinAsync(0.11, () => !watch.IsLow, "there is room again");
        Assert.Null(watch.Refusal);
        Assert.Empty(_failures);
    }

    [SimulatedFact, Trait("Hazard", "16")]
    public async Task Below_half_of_its_reserve_a_disk_is_full_and_ends_to_be_so_by_itself()
    {
        var free = 60L;
        await using var watch = Watch(() => free);
        Start(watch);
        Assert.Equal((true, false), (watch.IsLow, watch.IsFull));
        Assert.Equal((true, false), (watch.HasSpaceFor(10), watch.HasSpaceFor(11)));
        Assert.DoesNotContain("does not follow", watch.Refusal, StringComparison.Ordinal);
        free = 49;
        await Claim.WithinAsync(0.11, () => watch.IsFull, "the disk is full");
        Assert.Contains("the disk of node n1 is nearly full", watch.Refusal, StringComparison.Ordinal);
        Assert.Contains("does not follow the writes of other nodes", watch.Refusal, StringComparison.Ordinal);

        // At the limit, and within the margin above it, the state stays.
        free = 61;
        await Claim.ThroughoutAsync(1, () => watch.IsFull, "it stays full");
        free = 62;
        await Claim.WithinAsync(0.11, () => !watch.IsFull, "entries are kept again");
        Assert.True(watch.IsLow);
        Assert.DoesNotContain("does not follow", watch.Refusal, StringComparison.Ordinal);
        free = 126;
        await Claim.WithinAsync(0.11, () => !watch.IsLow, "there is room again");
        Assert.Equal([2005, 2008, 2009, 2006], _log.Lines.Select(l => l.Id.Id));
    }

    [SimulatedFact]
    public async Task Without_its_data_directory_a_node_takes_nothing_until_it_is_back()
    {
        var isThere = true;
        await using var watch = Watch(static () => 1000, () => isThere);
        Start(watch);
        Assert.False(watch.IsLow);
        isThere = false;
        await Claim.WithinAsync(1.01, () => watch.IsFull, "the directory is missed");
        Assert.Contains("the data directory of node n1 was deleted or replaced", watch.Refusal, StringComparison.Ordinal);
        Assert.Equal([2022], _log.Lines.Select(l => l.Id.Id));
        isThere = true;
        await Claim.WithinAsync(1.01, () => !watch.IsLow && !watch.IsFull, "it is back");
    }

    private DiskWatch Watch(Func<long> freeBytes, Func<bool>? isInPlace = null) =>
        new(new NodeId("n1"), freeBytes, reserve: 100, _log.Of(SimulatedProcess.Running).CreateLogger(""))
        {
            IsInPlace = isInPlace ?? (static () => true),
        };

    private void Start(DiskWatch watch) =>
        watch.Start(static () => { }, static () => { }, static () => false, _obstacles, _failures.Add);
}
