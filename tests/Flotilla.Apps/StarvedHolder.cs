using Flotilla.Client;
using Flotilla.Extensions.Locks;

namespace Flotilla.Apps;

/// <summary>
/// Takes the lock <c>a</c> for an hour, blocks the thread pool for good, prints the lock's token, and lets its clock skip 40 minutes.
/// After a line of input it exits without releasing the lock.
/// </summary>
public sealed class StarvedHolder : TimeProvider
{
    private long _skipped;

    public static Task Run(string connection, string prefix)
    {
        var clock = new StarvedHolder();
        using var database = FlotillaDatabase.Connect(connection, clock);
        using var locks = new FlotillaLocks(database, new FlotillaLockOptions { Prefix = prefix, Lease = TimeSpan.FromHours(1) });
        var handle = locks.AcquireAsync("a").GetAwaiter().GetResult();
        if (!ThreadPool.SetMinThreads(1, 1) || !ThreadPool.SetMaxThreads(1, 1))
        {
            throw new InvalidOperationException("The thread pool can't be limited.");
        }

        for (var i = 0; i < 100; i++)
        {
            ThreadPool.QueueUserWorkItem(static _ => new TaskCompletionSource().Task.Wait());
        }

        Console.WriteLine(handle.FencingToken);
        Volatile.Write(ref clock._skipped, 40 * 60 * clock.TimestampFrequency);
        Console.ReadLine();
        GC.KeepAlive(handle);
        return Task.CompletedTask;
    }

    public override long GetTimestamp() => base.GetTimestamp() + Volatile.Read(ref _skipped);
}
