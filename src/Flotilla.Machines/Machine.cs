using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Data.Pages;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Memory;
using Flotilla.Machines.Real;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Hosting.Server;

namespace Flotilla.Machines;

/// <summary>
/// Everything that a process gets from its machine: time, randomness, threads, connections, disk, memory and load. The program runs on
/// <see cref="RealMachine"/>. The simulator gives each of its processes a machine of its own, and runs them all on one thread
/// (docs/internals/simulator.md). An analyzer bans all other access to these resources from the node (<c>BannedSymbols.Machine.txt</c>).
/// Thread-safe.
/// </summary>
/// <remarks>Timestamps are nanoseconds since about the start of the process, including times when the machine was suspended.</remarks>
public abstract class Machine : TimeProvider
{
    [ThreadStatic]
    private static Machine? _current;

    private EventLoops? _sharedLoops;
    private object? _sharedGate;

    /// <summary>The machine of the code that runs on this thread.</summary>
    public static Machine Current => _current ?? RealMachine.Instance;

    /// <inheritdoc/>
    public sealed override long TimestampFrequency => 1_000_000_000;

    /// <summary>The timestamp in milliseconds.</summary>
    public long NowMs => GetTimestamp() / 1_000_000;

    /// <summary>The time since the process was started, including the start of the runtime.</summary>
    public abstract TimeSpan Uptime { get; }

    /// <summary>Random numbers that need not be secret.</summary>
    public abstract Random Random { get; }

    /// <summary>The thread pool.</summary>
    public abstract Executor Pool { get; }

    /// <summary>The number of threads in <see cref="Pool"/>, and the number of queued work items.</summary>
    public abstract (int Threads, long Waiting) PoolLoad { get; }

    /// <summary>The loops for connections that belong to no node, such as those of a router. They run until the process exits.</summary>
    public EventLoops SharedLoops =>
        LazyInitializer.EnsureInitialized(ref _sharedLoops, ref _sharedGate, static () => new EventLoops(EventLoops.UsualCount));

    /// <summary>The host name and the process id.</summary>
    public abstract (string Host, int Id) Process { get; }

    /// <summary>How many cores the process may use. In a container that can be a fraction.</summary>
    public abstract double Cores { get; }

    /// <summary><see cref="Cores"/>, rounded up.</summary>
    public abstract int ProcessorCount { get; }

    /// <summary>The CPU time of the process so far.</summary>
    public abstract (TimeSpan User, TimeSpan System) CpuTime { get; }

    /// <summary>The ticks for which the machine's CPUs were busy with any process, and their total ticks; 0 if unknown.</summary>
    public abstract (long Busy, long All) CpuTicks { get; }

    /// <summary>The CPU time of the calling thread so far.</summary>
    public abstract TimeSpan ThreadTime { get; }

    /// <summary>How long the garbage collector has stopped all threads.</summary>
    public abstract TimeSpan CollectionPauses { get; }

    /// <summary>The memory of the process, and how it is divided.</summary>
    public abstract MemoryPlan Memory { get; }

    /// <summary>The memory for caches, outside the heap.</summary>
    public abstract SlabPool Slabs { get; }

    /// <summary>The bytes of the process that are in RAM.</summary>
    public abstract long ResidentBytes { get; }

    /// <summary>How many files and sockets the process may open.</summary>
    public abstract long MaxOpenFiles { get; }

    /// <summary>Counts the files that the process uses for the connections of clients.</summary>
    public ClientFiles ClientFiles { get; } = new();

    /// <summary>Completes after a time, rounded up to milliseconds.</summary>
    public Task Delay(TimeSpan time, CancellationToken cancellation = default) => Task.Delay(RoundedUp(time), this, cancellation);

    /// <summary>Completes after a number of milliseconds.</summary>
    public Task Delay(int ms, CancellationToken cancellation = default) => Delay(TimeSpan.FromMilliseconds(ms), cancellation);

    /// <summary>Calls an action on the thread pool after a time, unless the timer is changed or disposed before.</summary>
    public abstract ITimer After(TimeSpan time, Action action);

    /// <summary>Random bytes that nobody can guess.</summary>
    public abstract byte[] Secret(int bytes);

    /// <summary>A random number that practically never repeats, on any machine. Never 0.</summary>
    public ulong UniqueNumber()
    {
        var number = BitConverter.ToUInt64(Secret(sizeof(ulong)));
        return number != 0 ? number : UniqueNumber();
    }

    /// <summary>
    /// Starts a thread for blocking disk I/O. After the executor is disposed, the thread finishes its queued work and exits.
    /// </summary>
    public abstract Executor StartThread(string name);

    /// <summary>Calls a function for all items in parallel on all cores, and waits. Rethrows the first exception unwrapped.</summary>
    public abstract TResult[] Map<T, TResult>(IEnumerable<T> items, Func<T, TResult> map);

    /// <summary>Cancels immediately, without running any task continuations inside this call.</summary>
    public abstract Task CancelAsync(CancellationTokenSource source);

    /// <summary>Resolves a host name to its addresses.</summary>
    /// <exception cref="SocketException">The name has no address.</exception>
    public abstract Task<IPAddress[]> ResolveAsync(string host, CancellationToken cancellation);

    /// <summary>Connects. The time limit holds also while the thread pool is overloaded.</summary>
    /// <exception cref="SocketException">Nobody was reached: the code says whether the host refused or was silent.</exception>
    public abstract Task<TcpSocket> ConnectAsync(HostPort to, TimeSpan timeout);

    /// <summary>Begins to listen.</summary>
    /// <param name="address">The address; port 0 for any free one.</param>
    /// <param name="awaitsBytes">A connection is accepted when its first bytes have arrived, or after about a second.</param>
    /// <exception cref="SocketException">The address can't be used.</exception>
    public abstract ListeningSocket Listen(IPEndPoint address, bool awaitsBytes);

    /// <summary>
    /// Takes an address as <see cref="Listen"/> does, but refuses connections until <see cref="ListeningSocket.Listen"/> is called.
    /// </summary>
    /// <exception cref="SocketException">The address can't be used.</exception>
    public abstract ListeningSocket Reserve(IPEndPoint address, bool awaitsBytes);

    /// <summary>Begins to serve HTTP.</summary>
    /// <exception cref="IOException">The port is in use.</exception>
    /// <exception cref="SocketException">The address can't be used.</exception>
    public abstract Task<IHttpListener> ServeAsync<T>(HttpPort port, IHttpApplication<T> application, CancellationToken cancellation)
        where T : notnull;

    /// <summary>Creates a handler that sends HTTP requests.</summary>
    /// <param name="settings">How connections are opened and pooled. The result owns this object.</param>
    /// <param name="timeout">The connect timeout.</param>
    public abstract HttpMessageHandler HttpHandler(SocketsHttpHandler settings, TimeSpan timeout);

    /// <summary>Creates an HTTP client for other nodes. Each request needs a <see cref="TimeLimit"/>.</summary>
    /// <param name="timeout">The connect timeout.</param>
    /// <param name="credentials">The certificate that the client presents, and the CAs that it trusts; null for no TLS.</param>
    public HttpClient HttpClient(TimeSpan timeout, Credentials? credentials) =>
        DirectHttp.Client(timeout, Timeout.InfiniteTimeSpan, credentials, this, settings => HttpHandler(settings, timeout));

    /// <summary>Opens a directory, or creates it durably.</summary>
    /// <exception cref="IOException">It can't be used.</exception>
    public abstract IDirectory OpenDirectory(string path);

    /// <summary>Creates a rotating log file, which is opened when the first line is written.</summary>
    /// <param name="path">The file.</param>
    /// <param name="maxBytes">The size at which the file is rotated.</param>
    /// <param name="kept">How many rotated files are kept.</param>
    public abstract ILogFile OpenLog(string path, long maxBytes, int kept);

    /// <summary>Begins to measure the memory.</summary>
    /// <param name="records">Returns the approximate bytes of the records on the heap.</param>
    public abstract IMemoryMeter MeasureMemory(Func<long> records);

    /// <summary>
    /// Rounds up to whole milliseconds. .NET drops fractions, so a loop that waits for a deadline would spin just before it.
    /// </summary>
    internal static TimeSpan RoundedUp(TimeSpan time) => TimeSpan.FromMilliseconds(Math.Ceiling(time.TotalMilliseconds));

    /// <summary>Starts loops.</summary>
    protected internal abstract EventLoop[] StartLoops(int count);

    /// <summary>
    /// A task with the same outcome as the given one, whose continuations all run on this machine: see <see cref="Waits"/>.
    /// </summary>
    protected internal abstract Task Follow(Task task);

    /// <summary>Sets the current machine of this thread; null for the real one. Returns the previous machine.</summary>
    protected static Machine? Switch(Machine? machine)
    {
        var before = _current;
        _current = machine;
        return before;
    }
}
