using System.Net;
using System.Runtime.ExceptionServices;
using System.Security.Cryptography;
using Flotilla.Contracts;
using Flotilla.Data.Pages;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Linux;
using Flotilla.Machines.Memory;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Hosting.Server;

namespace Flotilla.Machines.Real;

/// <summary>The machine that this process runs on.</summary>
internal sealed class RealMachine : Machine
{
    // Timestamps count from this moment. That keeps them small, so that they lose no precision when converted to doubles.
    private readonly long _startNs = BootClock.NowNs();

    public static RealMachine Instance { get; } = new();

    public override TimeSpan Uptime
    {
        get
        {
            using var process = global::System.Diagnostics.Process.GetCurrentProcess();
            return TimeSpan.FromTicks(Math.Max(0, (DateTime.UtcNow - process.StartTime.ToUniversalTime()).Ticks));
        }
    }

    public override Random Random => Random.Shared;

    public override Executor Pool { get; } = new SystemPool();

    /// <inheritdoc/>
    public override (int Threads, long Waiting) PoolLoad => (ThreadPool.ThreadCount, ThreadPool.PendingWorkItemCount);

    public override (string Host, int Id) Process => (Environment.MachineName, Environment.ProcessId);

    public override double Cores => Math.Min(ProcessorCount, CpuQuota.Read("/") ?? double.MaxValue);

    public override int ProcessorCount => Environment.ProcessorCount;

    public override (TimeSpan User, TimeSpan System) CpuTime
    {
        get
        {
            var usage = Environment.CpuUsage;
            return (usage.UserTime, usage.PrivilegedTime);
        }
    }

    public override (long Busy, long All) CpuTicks => CpuUse.Read("/");

    public override TimeSpan ThreadTime => BootClock.OfThread();

    public override TimeSpan CollectionPauses => GC.GetTotalPauseDuration();

    public override MemoryPlan Memory => HeapLimit.Plan;

    public override SlabPool Slabs { get; } = new NativeSlabs();

    public override long ResidentBytes => Environment.WorkingSet;

    public override long MaxOpenFiles => OpenFiles.Limit;

    public override long GetTimestamp() => BootClock.NowNs() - _startNs;

    public override ITimer After(TimeSpan time, Action action) =>
        CreateTimer(RunIgnoringExceptions, action, time, Timeout.InfiniteTimeSpan);

    public override byte[] Secret(int bytes) => RandomNumberGenerator.GetBytes(bytes);

    public override Executor StartThread(string name) => new OwnThread(name);

    public override TResult[] Map<T, TResult>(IEnumerable<T> items, Func<T, TResult> map)
    {
        try
        {
            return [.. items.AsParallel().AsOrdered().Select(map)];
        }
        catch (AggregateException e)
        {
            ExceptionDispatchInfo.Throw(e.InnerExceptions[0]);
            throw;
        }
    }

    public override Task CancelAsync(CancellationTokenSource source) => source.CancelAsync();

    public override Task<IPAddress[]> ResolveAsync(string host, CancellationToken cancellation) =>
        Dns.GetHostAddressesAsync(host, cancellation);

    // Connects synchronously, on a thread of its own. An asynchronous connect would register the socket with .NET's own poller, whose
    // thread would then wake for each message, in addition to the event loop.
    public override Task<TcpSocket> ConnectAsync(HostPort to, TimeSpan timeout) => Task.Factory.StartNew(
        TcpSocket () => KernelSocket.Of(Dial.Connect(to, timeout)),
        CancellationToken.None,
        TaskCreationOptions.LongRunning,
        TaskScheduler.Default);

    public override ListeningSocket Listen(IPEndPoint address, bool awaitsBytes)
    {
        var socket = new KernelListener(address, awaitsBytes);
        socket.Listen();
        return socket;
    }

    public override ListeningSocket Reserve(IPEndPoint address, bool awaitsBytes)
    {
        var socket = new KernelListener(address, awaitsBytes);
        socket.Reserve();
        return socket;
    }

    public override Task<IHttpListener> ServeAsync<T>(HttpPort port, IHttpApplication<T> application, CancellationToken cancellation) =>
        KestrelListener.StartAsync(port, application, cancellation);

    public override HttpMessageHandler HttpHandler(SocketsHttpHandler settings, TimeSpan timeout) => settings;

    public override IDirectory OpenDirectory(string path) => FileDisk.Guarded(path, static root =>
    {
        FileSync.CreateDirectory(root);
        return new FileDisk(root);
    });

    public override ILogFile OpenLog(string path, long maxBytes, int kept) => new RotatingFile(path, maxBytes, kept);

    public override IMemoryMeter MeasureMemory(Func<long> records) => new MemoryMeter(records);

    protected internal override EventLoop[] StartLoops(int count) =>
        PollingLoop.Start(count, Environment.GetEnvironmentVariable(Pollers.Variable));

    protected internal override Task Follow(Task task) => task;

    // .NET terminates the process when an exception escapes from a timer's callback.
    private static void RunIgnoringExceptions(object? action)
    {
        try
        {
            ((Action)action!)();
        }
        catch (Exception)
        {
            // Whoever waits for the timer's work has a deadline of its own, and reports that.
        }
    }

    private sealed class SystemPool : Executor
    {
        public override void Schedule(Action<object?> action, object? state) =>
            global::System.Threading.ThreadPool.UnsafeQueueUserWorkItem(action, state, preferLocal: true);
    }

    private sealed class OwnThread : Executor
    {
        private readonly Queue<(Action<object?> Run, object? State)> _work = new();
        private bool _isEnding;

        public OwnThread(string name) => new Thread(RunAll) { IsBackground = true, Name = name }.Start();

        public override void Schedule(Action<object?> action, object? state)
        {
            lock (_work)
            {
                if (!_isEnding)
                {
                    _work.Enqueue((action, state));
                    Monitor.Pulse(_work);
                    return;
                }
            }

            Instance.Pool.Schedule(action, state);
        }

        protected override void End()
        {
            lock (_work)
            {
                _isEnding = true;
                Monitor.Pulse(_work);
            }
        }

        private void RunAll()
        {
            while (RunNext())
            {
            }
        }

        // Waits for the next work item and runs it. Returns false once the executor has ended. This is a separate method so that its locals
        // do not keep the previous item alive while the thread waits.
        private bool RunNext()
        {
            (Action<object?> Run, object? State) next;
            lock (_work)
            {
                while (!_work.TryDequeue(out next))
                {
                    if (_isEnding)
                    {
                        return false;
                    }

                    Monitor.Wait(_work);
                }
            }

            next.Run(next.State);
            return true;
        }
    }
}
