using System.Net;
using System.Net.Sockets;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Machines;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Memory;
using Flotilla.Machines.Sockets;
using Flotilla.Testing.Records;
using Microsoft.AspNetCore.Hosting.Server;

namespace Flotilla.Testing.Machines;

/// <summary>
/// One start of a program on a <see cref="SimulatedHost"/>, and its <see cref="Machine"/>. All its threads are events of the world. Its
/// <see cref="SynchronizationContext"/> brings each task back to it.
/// </summary>
public sealed class SimulatedProcess : Machine
{
    private readonly long _startedUs;
    private readonly Context _context;
    private readonly List<Action> _frozen = [];
    private (long AtUs, double UsedUs) _cpu;

    internal SimulatedProcess(SimulatedHost host, int id)
    {
        (Host, Process, _startedUs) = (host, (host.Name, id), host.World.NowUs);
        (_context, Pool, _cpu) = (new Context(this), new PoolOf(this), (_startedUs, 0));
    }

    /// <summary>The process whose code runs now.</summary>
    public static SimulatedProcess Running =>
        Current as SimulatedProcess ?? throw new InvalidOperationException("This code must run in a simulated world.");

    /// <summary>The host that the process runs on.</summary>
    public SimulatedHost Host { get; }

    /// <summary>The simulated world that the process runs in.</summary>
    public SimulatedWorld World => Host.World;

    /// <summary>What it has got from <see cref="Machine.UniqueNumber"/>. So an id shows which process has made it.</summary>
    public List<ulong> UniqueNumbers { get; } = [];

    /// <summary>Whether the process was killed: see <see cref="Kill"/>.</summary>
    public bool IsDead { get; private set; }

    /// <summary>Whether the process is stopped, as by SIGSTOP. Its kernel still accepts connections and bytes.</summary>
    public bool IsFrozen
    {
        get;
        set
        {
            field = value;
            _frozen.ForEach(Post);
            _frozen.Clear();
        }
    }

    public override TimeSpan Uptime => TimeSpan.FromMicroseconds(World.NowUs - _startedUs);

    public override Random Random => World.Random;

    public override Executor Pool { get; }

    public override (int Threads, long Waiting) PoolLoad => (1, 0);

    public override (string Host, int Id) Process { get; }

    public override double Cores => ProcessorCount;

    public override int ProcessorCount => 2;

    public override (TimeSpan User, TimeSpan System) CpuTime
    {
        get
        {
            _cpu = (World.NowUs, _cpu.UsedUs + ((World.NowUs - _cpu.AtUs) * Host.Load * Cores));
            return (TimeSpan.FromMicroseconds(_cpu.UsedUs), TimeSpan.Zero);
        }
    }

    public override (long Busy, long All) CpuTicks => ((long)(CpuTime.User.TotalMicroseconds / Cores), World.NowUs);

    public override TimeSpan ThreadTime => default;

    public override TimeSpan CollectionPauses => default;

    public override MemoryPlan Memory => MemoryPlan.Around(Host.HeapBytes);

    /// <inheritdoc/>
    public override CheckedSlabs Slabs { get; } = new();

    public override long ResidentBytes => Host.OtherBytes;

    public override long MaxOpenFiles => Host.MaxOpenFiles;

    /// <summary>What its kernel closes when it dies: sockets and locks.</summary>
    internal List<Action> Handles { get; } = [];

    /// <summary>
    /// Kills it at once, also in the middle of its own work. From then on it reaches neither disk nor network, so nothing that it still
    /// does has an effect. It runs on, so that it can free what it holds in the real process.
    /// </summary>
    public void Kill()
    {
        if (!IsDead)
        {
            Host.Processes.Remove(this);
            Array.ForEach([.. Handles], static close => close());
            (IsDead, IsFrozen) = (true, false);
            Host.Disk.Kill();
            Host.Retry();
        }
    }

    /// <summary>Calls a function in this process, now. A task that it begins stays here.</summary>
    public T Enter<T>(Func<T> work)
    {
        var (machine, context) = (Switch(this), SynchronizationContext.Current);
        SynchronizationContext.SetSynchronizationContext(_context);
        try
        {
            return work();
        }
        finally
        {
            SynchronizationContext.SetSynchronizationContext(context);
            Switch(machine);
        }
    }

    public override long GetTimestamp() => (World.NowUs - _startedUs) * 1000;

    public override DateTimeOffset GetUtcNow() => World.Began + World.Now + Host.ClockOffset;

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var timer = new Alarm(this, () => callback(state));
        timer.Change(dueTime, period);
        return timer;
    }

    public override ITimer After(TimeSpan time, Action action) => CreateTimer(_ => action(), null, time, Timeout.InfiniteTimeSpan);

    public override byte[] Secret(int bytes)
    {
        var secret = new byte[bytes];
        Random.NextBytes(secret);
        UniqueNumbers.AddRange(bytes == sizeof(ulong) ? [BitConverter.ToUInt64(secret)] : []);
        return secret;
    }

    public override Executor StartThread(string name) => new DiskThread(this);

    public override TResult[] Map<T, TResult>(IEnumerable<T> items, Func<T, TResult> map) => [.. items.Select(map)];

    public override Task CancelAsync(CancellationTokenSource source)
    {
        // Under another context than their own, the waiting tasks are posted.
        Under(new Context(this), source.Cancel);
        return Task.CompletedTask;
    }

    public override Task<IPAddress[]> ResolveAsync(string host, CancellationToken cancellation) =>
        (host == "localhost" ? IPAddress.Loopback : World.Find(host)?.Address) is { } address
            ? Task.FromResult<IPAddress[]>([address])
            : Task.FromException<IPAddress[]>(new SocketException((int)SocketError.HostNotFound));

    public override Task<TcpSocket> ConnectAsync(HostPort to, TimeSpan timeout) => World.Network.ConnectAsync(this, to, timeout);

    public override ListeningSocket Listen(IPEndPoint address, bool awaitsBytes)
    {
        var socket = Reserve(address, awaitsBytes);
        socket.Listen();
        return socket;
    }

    public override ListeningSocket Reserve(IPEndPoint address, bool awaitsBytes) => World.Network.Reserve(this, address, awaitsBytes);

    public override Task<IHttpListener> ServeAsync<T>(HttpPort port, IHttpApplication<T> application, CancellationToken cancellation) =>
        SimulatedHttpServer<T>.StartAsync(port, application);

    public override HttpMessageHandler HttpHandler(SocketsHttpHandler settings, TimeSpan timeout)
    {
        settings.Dispose();
        return new SimulatedHttpClient(this, timeout);
    }

    public override IDirectory OpenDirectory(string path) => new SimulatedDirectory(this, Host.Disk, path, folder: "");

    public override ILogFile OpenLog(string path, long maxBytes, int kept) => new LogFile(this, path);

    public override IMemoryMeter MeasureMemory(Func<long> records) => new Meter(Host, records);

    /// <summary>Runs an action under another context, or none.</summary>
    internal static void Under(SynchronizationContext? context, Action action)
    {
        var before = SynchronizationContext.Current;
        SynchronizationContext.SetSynchronizationContext(context);
        try
        {
            action();
        }
        finally
        {
            SynchronizationContext.SetSynchronizationContext(before);
        }
    }

    /// <summary>Schedules an event of this process, which is a little late.</summary>
    internal void After(long delayUs, Action action) =>
        World.After(delayUs + 1 + Random.NextInt64((long)Host.LoopLag.TotalMicroseconds), () => Run(action));

    /// <summary>Schedules an event of this process without a delay, apart from the event loop lag.</summary>
    internal void Post(Action action) => After(0, action);

    protected override EventLoop[] StartLoops(int count) => [.. Enumerable.Range(0, count).Select(_ => new SimulatedLoop(this))];

    protected override async Task Follow(Task task) => await task;

    private void Run(Action action)
    {
        if (IsFrozen)
        {
            _frozen.Add(action);
        }
        else
        {
            Enter(() =>
            {
                action();
                return true;
            });
        }
    }

    private sealed class Context(SimulatedProcess process) : SynchronizationContext
    {
        public override void Post(SendOrPostCallback d, object? state) => process.Post(() => d(state));

        public override SynchronizationContext CreateCopy() => this;
    }

    private sealed class PoolOf(SimulatedProcess process) : Executor
    {
        public override void Schedule(Action<object?> action, object? state) => process.Post(() => action(state));
    }

    /// <summary>A simulated disk thread. Each work item takes the disk's latency, and takes effect at the end of that time.</summary>
    private sealed class DiskThread(SimulatedProcess process) : Executor
    {
        private readonly Queue<(Action<object?> Run, object? State)> _work = new();

        public override void Schedule(Action<object?> action, object? state)
        {
            _work.Enqueue((action, state));
            if (_work.Count == 1)
            {
                process.Host.AfterDisk(process, RunNext);
            }
        }

        private void RunNext()
        {
            var (run, state) = _work.Dequeue();
            if (_work.Count > 0)
            {
                process.Host.AfterDisk(process, RunNext);
            }

            run(state);
        }
    }

    private sealed class Alarm(SimulatedProcess process, Action ring) : ITimer
    {
        private Action? _ring = ring;
        private int _setting;

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            var setting = ++_setting;
            if (dueTime >= TimeSpan.Zero && _ring is not null)
            {
                process.After((long)Math.Ceiling(dueTime.TotalMicroseconds), () =>
                {
                    if (setting == _setting)
                    {
                        Change(period > TimeSpan.Zero ? period : Timeout.InfiniteTimeSpan, period);
                        _ring?.Invoke();
                    }
                });
            }

            return _ring is not null;
        }

        public void Dispose() => _ring = null;

        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }
    }

    private sealed class LogFile(SimulatedProcess process, string path) : ILogFile
    {
        public void Append(ReadOnlySpan<byte> line)
        {
            if (!process.IsDead && !line.IsEmpty)
            {
                process.Host.Logs.TryAdd(path, []);
                process.Host.Logs[path].Add(Encoding.UTF8.GetString(line).TrimEnd('\n'));
            }
        }

        public void Dispose()
        {
        }
    }

    private sealed class Meter(SimulatedHost host, Func<long> records) : IMemoryMeter
    {
        public long ResidentBytes => Read();

        public long Read() => host.OtherBytes + records();

        public MemoryAccounts Divide(long slabBytes) => MemoryPlan.Around(host.HeapBytes).Divide(Read(), native: 0);

        public void Collect()
        {
            // There is no garbage.
        }
    }
}
