using System.Diagnostics;
using Flotilla.Client;
using Flotilla.Extensions.Locks;

namespace Flotilla.Apps;

/// <summary>
/// Takes one lock again and again, and counts under its fence, also when it knows that the lock is lost. Prints <c>holds TOKEN TIME</c>
/// while it believes to hold the lock, <c>sends TOKEN</c> before a write, and <c>wrote TOKEN SUM</c> or <c>refused TOKEN</c> after it.
/// After the input <c>wait</c>, it prints <c>waits TOKEN</c> when it next has the lock, and writes only after another line.
/// </summary>
public static class LockHolder
{
    public const string Counter = "{checked}count";

    private static readonly TimeSpan Work = TimeSpan.FromMilliseconds(10);

    private static readonly SemaphoreSlim Lines = new(0);

    /// <summary>Counts the lines of the input until it ends.</summary>
    public static void Listen()
    {
        while (Console.ReadLine() is not null)
        {
            Lines.Release();
        }
    }

    public static async Task RunAsync(string connection)
    {
        using var database = FlotillaDatabase.Connect(connection);
        using var locks = new FlotillaLocks(database, new FlotillaLockOptions { Lease = TimeSpan.FromSeconds(1) });
        while (true)
        {
            try
            {
                await using var handle = await locks.AcquireAsync("checked");
                if (await Lines.WaitAsync(0))
                {
                    Console.WriteLine($"waits {handle.FencingToken}");
                    await Lines.WaitAsync();
                }

                for (var i = 0; i < 5; i++)
                {
                    await CountAsync(database, handle);
                }
            }
            catch (FlotillaException failure) when (failure.Outcome != CallOutcome.Failed)
            {
                Console.WriteLine($"failed {failure.Code}");
            }

            await Task.Delay(Work);
        }
    }

    private static async Task CountAsync(FlotillaDatabase database, FlotillaLockHandle handle)
    {
        // The time is taken first, so that the belief is at least as late. All processes of a machine share this clock.
        var (now, token) = (Stopwatch.GetTimestamp(), handle.FencingToken);
        if (!handle.HandleLostToken.IsCancellationRequested)
        {
            Console.WriteLine($"holds {token} {now}");
        }

        await Task.Delay(Work);
        Console.WriteLine($"sends {token}");
        var result = await database.CommitAsync(handle.Fenced().Increment(Counter));
        Console.WriteLine(result.Committed ? $"wrote {token} {result.Sums[0]}" : $"refused {token}");
    }
}
