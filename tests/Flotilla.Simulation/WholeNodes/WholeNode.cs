using System.Reflection;
using Flotilla.Contracts;
using Flotilla.Machines;
using Flotilla.Node;
using Flotilla.Node.Operations.Meters;
using Flotilla.Server;
using Flotilla.Testing.Machines;
using Microsoft.Extensions.Logging;

namespace Flotilla.Simulation.WholeNodes;

/// <summary>
/// The product's <see cref="NodeHost"/> on a simulated host, over all its starts. A call of its interfaces runs in its process, as if
/// one of its protocols had made it.
/// </summary>
/// <param name="host">Its host.</param>
/// <param name="options">Its flags.</param>
/// <param name="log">Gets its log.</param>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "Its token source has no timer.")]
public sealed class WholeNode(SimulatedHost host, NodeOptions options, ClusterLog log)
{
    private Task<NodeHost>? _start;
    private Task _stop = Task.CompletedTask;
    private CancellationTokenSource _cancelStart = new();

    /// <summary>The node's host, with the disk and the clock.</summary>
    public SimulatedHost Host => host;

    /// <summary>The flags of its next start.</summary>
    public NodeOptions Options { get; set; } = options;

    /// <summary>The node's latest process.</summary>
    public SimulatedProcess Process { get; private set; } = null!;

    /// <summary>Whether the node has a process, which may still be starting.</summary>
    public bool HasProcess => _start is not null;

    /// <summary>Whether the node has finished starting, and nobody has stopped or killed it since.</summary>
    public bool Runs => _start is { IsCompletedSuccessfully: true } && !Process.IsDead;

    public IGateway Gateway => In(Process, Running.Gateway);

    public IClusterChanges Changes => In(Process, Running.Changes);

    public IAccess Access => In(Process, Running.Access);

    public IWatches Watches => In(Process, Running.Watches);

    public IReports Reports => In(Process, Running.Reports);

    public IEnumerable<Shards.Replica> Replicas => Running.Replicas;

    /// <inheritdoc cref="NodeHost.Failed"/>
    public Task<Exception> Failed => Running.Failed;

    public HostPort Http => Options.Http;

    public HostPort Rpc => Options.Rpc;

    private NodeHost Running => Runs ? _start!.Result : throw new InvalidOperationException($"Node {Options.NodeId} does not run.");

    /// <summary>An interface whose calls run in a process.</summary>
    public static T In<T>(SimulatedProcess process, T target)
        where T : class
    {
        var proxy = DispatchProxy.Create<T, Caller>();
        (proxy as Caller)!.To = (process, target);
        return proxy;
    }

    /// <summary>An interface whose calls run where those of another one do: for what that has returned, such as a stream.</summary>
    public static T Beside<T>(object other, T target)
        where T : class => other is Caller caller ? In(caller.To.Process, target) : target;

    /// <summary>Starts a process. Completes when the node serves, which may be never for one that waits to be added.</summary>
    /// <exception cref="NodeFailedException">The node can't start.</exception>
    /// <exception cref="OperationCanceledException">It was killed before.</exception>
    public async Task StartAsync()
    {
        var process = Process = _start is null ? host.Start() : throw new InvalidOperationException($"Node {Options.NodeId} runs.");
        var cancellation = (_cancelStart = new()).Token;
        host.World.Say($"{host} starts");

        // The kept seeds rely on this size of the history, so it does not follow the product's default.
        var pinned = Options with { WatchHistoryBytes = Options.WatchHistoryBytes ?? Math.Min(32L << 20, host.HeapBytes / 32) };
        var start = _start = process.Enter(() => process.Pool.Run(() => NodeHost.StartAsync(pinned, log.Of(process), cancellation)));
        await start.Quietly();
        if (process.IsDead)
        {
            throw new OperationCanceledException($"Node {Options.NodeId} was killed while it started.");
        }

        if (!start.IsCompletedSuccessfully)
        {
            process.Kill();
            _start = null;
            await start;
        }
    }

    /// <summary>Stops it as SIGTERM does. A start that is under way is only cancelled: await that start.</summary>
    public async Task StopAsync()
    {
        var (process, start) = (Process, _start);
        host.World.Say($"{host} is told to stop");
        if (start is { IsCompleted: false })
        {
            await process.CancelAsync(_cancelStart);
            return;
        }

        var stop = _stop = process.Pool.Run(Running.StopAsync);
        await stop.Quietly();
        var wasKilled = process.IsDead;
        process.Kill();
        _start = _start == start ? null : _start;
        if (!wasKilled)
        {
            await stop;
            CheckSlabs(process);
        }
    }

    /// <summary>Kills the node at this instant. Calls that are in flight in it end soon, without an effect.</summary>
    /// <param name="losesPower">Its peers hear nothing, and its disk loses any part of what was not synced.</param>
    public async Task KillAsync(bool losesPower = false)
    {
        if (_start is not { } start)
        {
            return;
        }

        foreach (var replica in Runs ? Replicas : [])
        {
            replica.Cache!.Validate();
        }

        var process = Process;
        var cancelStart = _cancelStart;
        var stop = _stop;
        host.World.Say($"{host} {(losesPower ? "loses power" : "is killed")}");
        (losesPower ? host.LosePower : (Action)process.Kill)();
        _start = null;
        await process.Pool.Run(async () =>
        {
            await process.CancelAsync(cancelStart);
            await start.Quietly();
            await (start.IsCompletedSuccessfully ? (await start).AbortAsync() : Task.CompletedTask);
            await stop.Quietly(); // A stop under way still ends the loops.
        });
        CheckSlabs(process);
    }

    // The loops have ended, and have emptied the caches of their replicas. So any other slab has leaked.
    private void CheckSlabs(SimulatedProcess process)
    {
        if (process.Slabs.Taken > 0)
        {
            throw new ClaimException($"{host} has leaked {process.Slabs.Taken} slabs of its cache");
        }
    }

    /// <summary>The type that <see cref="DispatchProxy"/> derives from.</summary>
#pragma warning disable CA1852 // It can't be sealed.
    private class Caller : DispatchProxy
#pragma warning restore CA1852
    {
        public (SimulatedProcess Process, object Target) To { get; set; }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            To.Process.Enter(() => targetMethod!.Invoke(To.Target, BindingFlags.DoNotWrapExceptions, null, args, null));
    }
}

/// <summary>What the processes of a cluster have logged. Each line also goes into the world's transcript.</summary>
public sealed class ClusterLog
{
    /// <summary>All lines of living processes.</summary>
    public List<(LogLevel Level, EventId Id, string Text, SimulatedHost Host)> Lines { get; } = [];

    /// <summary>How many lines have this number.</summary>
    public int Count(int eventId) => Lines.Count(line => line.Id.Id == eventId);

    /// <summary>Whether a line with this number contains a text.</summary>
    public bool Has(int eventId, string part) =>
        Lines.Exists(line => line.Id.Id == eventId && line.Text.Contains(part, StringComparison.Ordinal));

    /// <summary>The loggers of one process.</summary>
    public ILoggerFactory Of(SimulatedProcess process) => new Logger(this, process);

    private sealed class Logger(ClusterLog log, SimulatedProcess process) : ILoggerFactory, ILogger
    {
        public ILogger CreateLogger(string categoryName) => this;

        public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information && !process.IsDead;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (IsEnabled(logLevel))
            {
                // Not the trace of the stack, which depends on what the runtime has optimized so far.
                var text = $"{formatter(state, exception)} {exception?.GetType().Name} {exception?.Message}".TrimEnd();
                log.Lines.Add((logLevel, eventId, $"{text} {exception?.StackTrace}", process.Host));
                process.World.Say($"{process.Host} {eventId.Id} {text}");
            }
        }

        public void Dispose()
        {
        }
    }
}
