namespace Flotilla.Machines.Sockets;

/// <summary>The event loops of one node. The constructor starts them. Thread-safe.</summary>
/// <param name="count">The number of loops.</param>
public sealed class EventLoops(int count) : IDisposable
{
    private readonly EventLoop[] _loops = Start(count);
    private uint _last = uint.MaxValue; // The first increment wraps around to loop 0.

    /// <summary>The default number of loops on this machine.</summary>
    public static int UsualCount => CountFor(Machine.Current.ProcessorCount);

    /// <summary>The loops.</summary>
    public IReadOnlyList<EventLoop> All => _loops;

    /// <summary>One loop for every two cores. The other cores are for HTTP and gRPC, the log, compactions, and the kernel.</summary>
    public static int CountFor(int cores) => Math.Max(1, cores / 2);

    /// <summary>The loop for a new connection: chosen round-robin.</summary>
    public EventLoop Next() => _loops[Interlocked.Increment(ref _last) % _loops.Length];

    /// <summary>Of one item for each loop, returns that of the calling thread's loop. All other threads get the first item.</summary>
    public static T OfThisThread<T>(T[] items)
    {
        ArgumentNullException.ThrowIfNull(items);
        return items.Length > 1 && EventLoop.Current is { } loop ? items[loop.Number % items.Length] : items[0];
    }

    /// <summary>Ends the loops. Close their sockets before.</summary>
    public void Dispose() => Array.ForEach(_loops, static loop => loop.Dispose());

    private static EventLoop[] Start(int count)
    {
        var loops = Machine.Current.StartLoops(count);
        for (var number = 0; number < loops.Length; number++)
        {
            loops[number].Number = number;
        }

        return loops;
    }
}
