using System.Reflection;
using Flotilla.Client;

namespace Flotilla.Apps;

/// <summary>
/// A client that says what it holds. Each line of its input is a command, and gets one line: <c>use</c> writes and reads,
/// <c>cancel</c> makes 10,000 calls and cancels them, <c>close</c> disposes of the client, and <c>count</c> prints sockets, tasks,
/// timers and bytes.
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
        using var database = FlotillaDatabase.Connect(connection);
        while (Console.ReadLine() is { } command)
        {
            switch (command)
            {
                case "use":
                    await Task.WhenAll(Enumerable.Range(0, 64).Select(i => UseAsync(database, i)));
                    Console.WriteLine("used");
                    break;
                case "cancel":
                    var callers = Enumerable.Range(0, 20).Select(seed => CancelAsync(database, new Random(seed), 500));
                    Console.WriteLine((await Task.WhenAll(callers)).Sum());
                    break;
                case "close":
                    database.Dispose();
                    Console.WriteLine("closed");
                    break;
                default:
                    var tasks = Tasks();
                    GC.Collect();
                    GC.WaitForPendingFinalizers();
                    Console.WriteLine($"{Sockets()} {tasks} {Timer.ActiveCount} {GC.GetTotalMemory(true)} {unobserved}");
                    break;
            }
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
    private static async Task<int> CancelAsync(FlotillaDatabase database, Random random, int count)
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

        return cancelled;
    }
}
