using System.Collections.Concurrent;

namespace Flotilla.LongRun.Report;

internal enum HappeningKind
{
    Kill,
    Freeze,
    LargeFault,

    /// <summary>No fault: a backup or a restore.</summary>
    Work,
}

/// <summary>Something that was done to the cluster. A fault lasts until the cluster has healed.</summary>
internal sealed record Happening(HappeningKind Kind, string Text, TimeSpan From, TimeSpan To);

/// <summary>One node at one moment, in bytes. What is unknown is null.</summary>
/// <param name="At">The time since the faults began.</param>
/// <param name="Node">The node.</param>
/// <param name="Resident">The memory of its process.</param>
/// <param name="Disk">The size of its files.</param>
internal sealed record Reading(TimeSpan At, string Node, long? Resident, long Disk)
{
    /// <summary>What its data takes beside the cache, without garbage.</summary>
    public long? Data { get; init; }

    /// <summary>The memory outside the heap and the cache. A leak there does not show in the process, since the cache gives way.</summary>
    public long? Program { get; init; }
}

/// <summary>All that happens in a run, and its first failure. Thread-safe.</summary>
internal sealed class Journal
{
    private readonly TaskCompletionSource<string> _failed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>When the faults began, by the clock of the nodes' logs; before that, when the run did.</summary>
    public DateTimeOffset Began { get; private set; } = DateTimeOffset.UtcNow;

    public TimeSpan Elapsed => DateTimeOffset.UtcNow - Began;

    public Task<string> Failed => _failed.Task;

    public ConcurrentQueue<Happening> Happenings { get; } = [];

    public ConcurrentQueue<Reading> Readings { get; } = [];

    public ConcurrentQueue<(TimeSpan At, double Ms)> Writes { get; } = [];

    /// <summary>The most that all nodes and backups have taken together.</summary>
    public long PeakDiskBytes { get; set; }

    public void Begin()
    {
        Say("the faults begin");
        Began = DateTimeOffset.UtcNow;
    }

    public void Say(string text) => Console.WriteLine($"{DateTimeOffset.UtcNow:HH:mm:ss} {Elapsed.TotalSeconds,5:0} s  {text}");

    public void Fail(string reason) => _failed.TrySetResult($"after {Elapsed.TotalSeconds:0} s: {reason}");

    public void NoteWrite(TimeSpan latency) => Writes.Enqueue((Elapsed, latency.TotalMilliseconds));

    /// <summary>Lets the run fail as soon as a task does.</summary>
    public async Task WatchAsync(Task task)
    {
        await task.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!task.IsCompletedSuccessfully)
        {
            Fail(task.Exception?.InnerException?.ToString() ?? "a task was cancelled");
        }
    }

    public async Task DuringAsync(HappeningKind kind, string text, Func<Task> work)
    {
        var from = Elapsed;
        Say(text);
        await work();
        Happenings.Enqueue(new Happening(kind, text, from, Elapsed));
        var longest = Writes.Where(write => write.At >= from).Select(static write => write.Ms).DefaultIfEmpty().Max();
        Say($"  {text}: over after {(Elapsed - from).TotalSeconds:0} s; the slowest write took {longest:0} ms");
    }
}
