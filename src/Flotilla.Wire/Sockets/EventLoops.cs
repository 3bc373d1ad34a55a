namespace Flotilla.Wire.Sockets;

/// <summary>The loops of one node, and their <see cref="Watchdog"/>. Thread-safe.</summary>
public sealed class EventLoops : IDisposable
{
    private static readonly Lazy<EventLoops> OfProcess = new(static () => new EventLoops(UsualCount));

    private readonly EventLoop[] _loops;
    private readonly Watchdog _watchdog;
    private uint _last = uint.MaxValue;

    /// <summary>Starts the threads.</summary>
    public EventLoops(int count)
    {
        _loops = new EventLoop[count];
        _watchdog = new Watchdog(_loops);
        for (var i = 0; i < count; i++)
        {
            _loops[i] = new EventLoop($"loop-{i}", _watchdog);
        }

        _watchdog.Start();
    }

    /// <summary>One for four processors. The others are for HTTP and gRPC, snapshots, and the kernel.</summary>
    public static int UsualCount => Math.Max(1, Environment.ProcessorCount / 4);

    /// <summary>The loops for connections that belong to no node, such as those of a router. They run until the process ends.</summary>
    public static EventLoops Shared => OfProcess.Value;

    /// <summary>The loops.</summary>
    public IReadOnlyList<EventLoop> All => _loops;

    /// <summary>The loop for a new connection: each in turn.</summary>
    public EventLoop Next() => _loops[Interlocked.Increment(ref _last) % _loops.Length];

    /// <summary>Ends the threads. Close their sockets before.</summary>
    public void Dispose()
    {
        Array.ForEach(_loops, static loop => loop.Dispose());
        _watchdog.Dispose();
    }
}
