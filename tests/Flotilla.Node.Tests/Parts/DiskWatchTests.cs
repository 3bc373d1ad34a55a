using System.Collections.Concurrent;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Parts;

public sealed class DiskWatchTests
{
    private readonly ConcurrentQueue<Exception> _failures = new();
    private readonly Obstacles _obstacles = new(NullLogger.Instance);

    [Theory, Trait("Hazard", "16")]
    [InlineData(typeof(UnauthorizedAccessException))]
    [InlineData(typeof(IOException))]
    public async Task While_a_disk_can_t_be_asked_for_its_free_space_the_last_answer_counts_and_operators_see_why(Type type)
    {
        var (free, fails) = (99L, true);
        var looks = 0;
        await using var watch = Watch(() =>
            Interlocked.Increment(ref looks) > 1 && Volatile.Read(ref fails)
                ? throw (Exception)Activator.CreateInstance(type, "what the disk said")!
                : Volatile.Read(ref free));
        Start(watch);
        await Eventually.IsTrueAsync(() => _obstacles.Warnings.Count > 0, "the failure is told");
        Assert.StartsWith(
            "reading the free disk space fails, and is tried again: what the disk said", Assert.Single(_obstacles.Warnings),
            StringComparison.Ordinal);
        Assert.True(watch.IsLow);

        // That the log can't grow counts meanwhile, too.
        watch.SpareTried(new IOException("no file is made"));
        await Eventually.IsTrueAsync(() => watch.Refusal!.Contains("no file is made", StringComparison.Ordinal), "the log can't grow");
        watch.SpareTried(null);
        Volatile.Write(ref free, 1000);
        Volatile.Write(ref fails, false);
        await Eventually.IsTrueAsync(() => !watch.IsLow && _obstacles.Warnings.Count == 0, "the disk answers again");
        Assert.Empty(_failures);
    }

    [Fact, Trait("Hazard", "16")]
    public async Task A_defect_in_the_check_ends_the_node_once_and_the_check()
    {
        var looks = 0;
        await using var watch = Watch(() =>
            Interlocked.Increment(ref looks) == 1 ? 1000 : throw new InvalidOperationException("what the disk said"));
        Start(watch);
        await Eventually.IsTrueAsync(() => !_failures.IsEmpty, "the failure is told");
        Assert.Contains("what the disk said", Assert.IsType<NodeFailedException>(_failures.Single()).Message, StringComparison.Ordinal);
        await watch.DisposeAsync();
        Assert.Equal(2, looks);
        Assert.Single(_failures);
    }

    [Fact]
    public async Task A_failure_to_hand_over_is_told_too()
    {
        await using var watch = Watch(static () => 10);
        watch.Start(
            static () => throw new ArithmeticException("no heir"), static () => { }, static () => false, _obstacles, _failures.Enqueue);
        Assert.Contains("no heir", Assert.IsType<NodeFailedException>(Assert.Single(_failures)).Message, StringComparison.Ordinal);
        Assert.True(watch.IsLow);
    }

    [Fact]
    public async Task A_low_disk_objects_in_words_until_there_is_a_margin_of_room()
    {
        var free = 99L;
        await using var watch = Watch(() => Volatile.Read(ref free));
        Assert.Null(watch.Refusal);
        Start(watch);
        Assert.Contains("the disk of node n1 is nearly full", watch.Refusal, StringComparison.Ordinal);
        Volatile.Write(ref free, 126);
        await Eventually.IsTrueAsync(() => !watch.IsLow, "there is room again");
        Assert.Null(watch.Refusal);
        Assert.Empty(_failures);
    }

    [Fact, Trait("Hazard", "16")]
    public async Task Below_half_of_its_reserve_a_disk_is_full_and_ends_to_be_so_by_itself()
    {
        var free = 60L;
        var looks = 0;
        var log = new TestLog();
        await using var watch = new DiskWatch(
            new NodeId("n1"),
            () => Interlocked.Increment(ref looks) > 0 ? Volatile.Read(ref free) : 0,
            reserve: 100, log);
        Start(watch);
        Assert.Equal((true, false), (watch.IsLow, watch.IsFull));
        Assert.Equal((true, false), (watch.HasRoomFor(10), watch.HasRoomFor(11)));
        Assert.DoesNotContain("keeps nothing", watch.Refusal, StringComparison.Ordinal);
        Volatile.Write(ref free, 49);
        await Eventually.IsTrueAsync(() => watch.IsFull, "the disk is full");
        Assert.Contains("the disk of node n1 is nearly full", watch.Refusal, StringComparison.Ordinal);
        Assert.Contains("keeps nothing that others write", watch.Refusal, StringComparison.Ordinal);

        // At the limit, and within the margin above it, the state stays.
        Volatile.Write(ref free, 61);
        var seen = Volatile.Read(ref looks);
        await Eventually.IsTrueAsync(() => Volatile.Read(ref looks) > seen + 2, "it has looked again");
        Assert.True(watch.IsFull);
        Volatile.Write(ref free, 62);
        await Eventually.IsTrueAsync(() => !watch.IsFull, "entries are kept again");
        Assert.True(watch.IsLow);
        Assert.DoesNotContain("keeps nothing", watch.Refusal, StringComparison.Ordinal);
        Volatile.Write(ref free, 126);
        await Eventually.IsTrueAsync(() => !watch.IsLow, "there is room again");
        Assert.Equal([2005, 2008, 2009, 2006], log.Lines.Select(l => l.Id.Id));
    }

    [Fact]
    public async Task Without_its_data_directory_a_node_takes_nothing_until_it_is_back()
    {
        var isThere = true;
        var log = new TestLog();
        await using var watch = new DiskWatch(new NodeId("n1"), static () => 1000, reserve: 100, log)
        {
            IsInPlace = () => Volatile.Read(ref isThere),
        };
        Start(watch);
        Assert.False(watch.IsLow);
        Volatile.Write(ref isThere, false);
        await Eventually.IsTrueAsync(() => watch.IsFull, "the directory is missed");
        Assert.Contains("the data directory of node n1 was deleted or replaced", watch.Refusal, StringComparison.Ordinal);
        Assert.Equal([2022], log.Lines.Select(l => l.Id.Id));
        Volatile.Write(ref isThere, true);
        await Eventually.IsTrueAsync(() => !watch.IsLow && !watch.IsFull, "it is back");
    }

    private static DiskWatch Watch(Func<long> freeBytes) => new(new NodeId("n1"), freeBytes, reserve: 100, new TestLog());

    private void Start(DiskWatch watch) =>
        watch.Start(static () => { }, static () => { }, static () => false, _obstacles, _failures.Enqueue);
}
