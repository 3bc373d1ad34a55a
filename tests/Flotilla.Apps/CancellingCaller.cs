using System.Buffers;
using System.Reflection;
using Flotilla.Client;
using Flotilla.Testing;

namespace Flotilla.Apps;

/// <summary>
/// Two clients, with and without automatic batches, that say what they hold. Each line of the input is a command, and gets one line:
/// <c>use</c> writes and reads, <c>cancel N</c> makes calls and cancels so many, <c>idle N</c> lets so many seconds pass, <c>close</c>
/// disposes of the clients, and <c>count</c> prints sockets, tasks, timers and bytes.
/// </summary>
internal static class CancellingCaller
{
    private const BindingFlags Hidden = BindingFlags.NonPublic | BindingFlags.Static;

    public static async Task RunAsync(string connection)
    {
        // The runtime then lists all unfinished tasks, as it does for a debugger.
        typeof(Task).GetField("s_asyncDebuggingEnabled", Hidden)!.SetValue(null, true);
        var unobserved = 0;
        TaskScheduler.UnobservedTaskException += (_, _) => Interlocked.Increment(ref unobserved);
        var clock = new ManualClock(Pauses.Slept);
        var both = new[] { true, false }.Select(isOn => FlotillaDatabase.Connect($"{connection},autoBatch={isOn}", clock)).ToList();
        while (Console.ReadLine() is { } command)
        {
            var answer = "done";
            switch (command.Split(' '))
            {
                case ["use"]:
                    await Task.WhenAll(Enumerable.Range(0, 128).Select(i => UseAsync(both[i % 2], i)));
                    break;
                case ["cancel", var calls]:
                    await Task.WhenAll(Enumerable.Range(0, 20).Select(i => CancelAsync(both[i % 2], new Random(i), int.Parse(calls) / 20)));
                    break;
                case ["idle", var seconds]:
                    clock.Advance(TimeSpan.FromSeconds(int.Parse(seconds)));
                    break;
                case ["close"]:
                    both.ForEach(static database => database.Dispose());
                    break;
                default:
                    var tasks = Tasks();
                    ForgetContinuations();
                    GC.Collect();
                    GC.WaitForPendingFinalizers();
                    EmptyBufferPool();
                    answer = $"{Sockets()} {tasks} {Timer.ActiveCount + clock.Timers.Count} {GC.GetTotalMemory(true)} {unobserved}";
                    break;
            }

            Console.WriteLine(answer);
        }
    }

    // The pool has a buffer of a size once two were returned on one thread, which may first happen in any round.
    private static void EmptyBufferPool()
    {
        for (var size = 16; size <= 4 << 20; size *= 2)
        {
            _ = ArrayPool<byte>.Shared.Rent(size);
        }
    }

    // For a debugger the runtime also keeps the times of continuations. Some entries stay, with all that their methods refer to.
    private static void ForgetContinuations()
    {
        var times = (Dictionary<object, long>?)typeof(Task).GetField("s_runtimeAsyncContinuationTimestamps", Hidden)!.GetValue(null) ?? [];
        lock (times)
        {
            times.Clear();
        }
    }

    private static int Sockets() => new DirectoryInfo("/proc/self/fd").EnumerateFileSystemInfos()
        .Count(static file => file.LinkTarget?.StartsWith("socket:", StringComparison.Ordinal) == true);

    /// <summary>The unfinished tasks of the client. Finished ones are taken out of the list, or they would count as bytes.</summary>
    private static int Tasks()
    {
        var tasks = (Dictionary<int, Task>?)typeof(Task).GetField("s_currentActiveTasks", Hidden)!.GetValue(null) ?? [];
        lock (tasks)
        {
            tasks.Where(static task => task.Value.IsCompleted).ToList().ForEach(task => tasks.Remove(task.Key));
            tasks.TrimExcess();
            return tasks.Values.Count(static task => !$"{task.GetType()}".Contains("Flotilla.Apps", StringComparison.Ordinal)
                && !$"{task.GetType()}".Contains("<Main>", StringComparison.Ordinal));
        }
    }

    private static async Task UseAsync(FlotillaDatabase database, int i)
    {
        var version = await database.PutAsync($"used/{i}", $"{i}");
        if (await database.GetAsync($"used/{i}") is not { } record || record.Version != version || record.Value != $"{i}")
        {
            throw new InvalidDataException($"used/{i} is not what was written");
        }
    }

    /// <summary>Makes calls until so many were cancelled on their way. A result that arrives must be that of its own call.</summary>
    private static async Task CancelAsync(FlotillaDatabase database, Random random, int count)
    {
        var cancelled = 0;
        for (var i = 0; cancelled < count; i++)
        {
            using var cancel = new CancellationTokenSource();
            var number = random.Next(64);
            var call = (i % 50) switch
            {
                0 => database.WatchAsync("used/", cancel: cancel.Token).FirstAsync().AsTask(),
                1 => database.ScanAsync("used/", cancel.Token).CountAsync().AsTask(),
                2 => database.PutAsync($"large/{number}", new byte[50_000], cancel: cancel.Token).AsTask(),
                3 => database.CommitAsync(new AtomicBatch().Increment("sum"), cancel.Token).AsTask(),
                < 25 => database.PutAsync($"small/{number}", "x", cancel: cancel.Token).AsTask(),
                _ => (Task)database.GetStringAsync($"used/{number}", cancel.Token).AsTask(),
            };
            for (var yields = random.Next(30); yields > 0; yields--)
            {
                await Task.Yield();
            }

            await cancel.CancelAsync();
            try
            {
                await call;
                if (call is Task<string?> get && await get != $"{number}")
                {
                    throw new InvalidDataException($"used/{number} was answered with {await get}");
                }
            }
            catch (OperationCanceledException)
            {
                cancelled++;
            }
        }
    }
}
