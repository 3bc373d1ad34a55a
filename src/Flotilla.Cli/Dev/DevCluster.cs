using System.Globalization;
using System.Net.Sockets;
using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Cli.Dev;

/// <summary>
/// Runs the processes of a development cluster until it is asked to stop, and reports what happens to them. Processes can be started and
/// stopped meanwhile. When a child process exits, the user may restart it by hand in another terminal. It is then no longer a child, so
/// this class can only notice it by polling its HTTP port. Thread-safe.
/// </summary>
internal sealed class DevCluster(
    IReadOnlyList<DevProcess> plan, string logDir, TextWriter log, FlotillaClientOptions options) : IDisposable
{
    private static readonly TimeSpan ExitTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromMilliseconds(500);
    private readonly Lock _gate = new();

    // Wakes WatchAsync when a process was started, or when one that was restarted by hand has appeared or exited.
    private readonly SemaphoreSlim _changed = new(0);

    // The names of the processes that Kill has stopped, and that have not been started again yet.
    private readonly HashSet<string> _killedForRestart = new(StringComparer.Ordinal);

    // The children that EndAsync has stopped permanently. Their exits are not reported.
    private readonly HashSet<ChildProcess> _removed = [];
    private List<ChildProcess> _children = [];
    private string? _lineForAllChildren;

    /// <summary>The clock.</summary>
    public TimeProvider Time => options.TimeProvider;

    /// <summary>Every process that was started, in order. An immutable snapshot.</summary>
    private List<ChildProcess> Children => Volatile.Read(ref _children);

    /// <summary>Starts every process.</summary>
    public void Start()
    {
        Directory.CreateDirectory(logDir);
        foreach (var process in plan)
        {
            Start(process);
        }
    }

    /// <summary>Starts a process, or restarts it.</summary>
    public void Start(DevProcess process)
    {
        lock (_gate)
        {
            var child = ChildProcess.Start(process, LogOf(process), Time);
            _ = _killedForRestart.Remove(process.Name);
            Volatile.Write(ref _children, [.. _children, child]);
            if (_lineForAllChildren is { } line)
            {
                child.Tell(line);
            }
        }

        _ = _changed.Release();
    }

    /// <summary>The running process with this name, or null.</summary>
    public ChildProcess? Find(string name) => Children.FindLast(child => child.Plan.Name == name && !child.Ended.IsCompleted);

    /// <summary>The last line of output of the process with this name, even if it has exited.</summary>
    public string? LastLineOf(string name) =>
        Children.FindLast(child => child.Plan.Name == name)?.Tail.LastOrDefault(static line => line.Length > 0);

    /// <summary>The nodes, including those that will be restarted, without those that were removed.</summary>
    public IReadOnlyList<DevProcess> Nodes
    {
        get
        {
            lock (_gate)
            {
                // A node that was restarted has several children, of which the last one counts.
                var latestPerNode = Children.Where(static child => IsNode(child.Plan))
                    .GroupBy(static child => child.Plan.Name, StringComparer.Ordinal).Select(static starts => starts.Last());
                return [.. latestPerNode.Where(child => !_removed.Contains(child)).Select(static child => child.Plan)];
            }
        }
    }

    /// <summary>Kills a process, as a crash would. The caller is expected to restart it.</summary>
    public void Kill(ChildProcess child)
    {
        lock (_gate)
        {
            _ = _killedForRestart.Add(child.Plan.Name);
        }

        child.Kill();
    }

    /// <summary>Stops a process gracefully and permanently. The user is not prompted to restart it.</summary>
    public async Task EndAsync(ChildProcess child)
    {
        lock (_gate)
        {
            _ = _removed.Add(child);
        }

        child.RequestExit();
        if (!await ExitsInTimeAsync(child.Ended))
        {
            child.Kill();
            _ = await child.Ended;
        }
    }

    /// <summary>Writes a line to the standard input of every process, including those that start later.</summary>
    public void TellAll(string line)
    {
        lock (_gate)
        {
            _lineForAllChildren = line;
            _children.ForEach(child => child.Tell(line));
        }
    }

    /// <summary>Waits until every process of the plan is ready. Returns null, or what is wrong.</summary>
    public async Task<string?> WaitReadyAsync(TimeSpan timeout, CancellationToken stop)
    {
        using var deadline = new TimeLimit(timeout, Time, stop);
        var children = Children.FindAll(child => plan.Contains(child.Plan));
        var waiting = children.ToDictionary(c => c, c => ReadyAsync(c.Plan, deadline.Token));
        while (waiting.Count > 0)
        {
            // Wake up when a process is ready or has timed out, or when any child exits.
            _ = await Task.WhenAny(waiting.Values.Concat(children.Select(c => (Task)c.Ended)));
            if (children.Find(c => c.Ended.IsCompleted) is { } gone && !stop.IsCancellationRequested)
            {
                await deadline.CancelAsync();
                var code = await gone.Ended;
                return string.Create(
                    CultureInfo.InvariantCulture,
                    $"{gone.Plan.Name} exited with code {code}. "
                        + $"Its last lines ({LogOf(gone.Plan)}):\n  {string.Join("\n  ", gone.Tail)}");
            }

            foreach (var (child, ready) in waiting.Where(w => w.Value.IsCompleted).ToList())
            {
                stop.ThrowIfCancellationRequested();
                if (!await ready)
                {
                    return $"{child.Plan.Name} was not ready within {timeout.TotalSeconds:0} s; see {LogOf(child.Plan)}";
                }

                _ = waiting.Remove(child);
            }
        }

        return null;
    }

    /// <summary>Reports each process that exits. Returns true when asked to stop, and false when no node is left.</summary>
    public async Task<bool> WatchAsync(CancellationToken stop)
    {
        var reported = new HashSet<ChildProcess>();
        var stopped = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        await using var registration = stop.Register(() => stopped.TrySetResult());
        var exited = new List<ExitedProcess>();
        var change = _changed.WaitAsync(CancellationToken.None);
        while (true)
        {
            // Sleep until a child exits, a process starts or is restarted by hand (`change`), or the user stops the cluster.
            var alive = Children.Where(child => !reported.Contains(child)).ToList();
            _ = await Task.WhenAny(alive.Select(c => (Task)c.Ended).Append(stopped.Task).Append(change));
            if (stopped.Task.IsCompleted)
            {
                await Task.WhenAll(exited.Select(static process => process.Monitoring));
                return true;
            }

            if (change.IsCompleted)
            {
                change = _changed.WaitAsync(CancellationToken.None);
            }

            foreach (var gone in alive.Where(c => c.Ended.IsCompleted).ToList())
            {
                _ = reported.Add(gone);
                _ = alive.Remove(gone);
                if (WasRemoved(gone))
                {
                    continue;
                }

                await ReportExitAsync(gone);
                var exitedProcess = new ExitedProcess(gone.Plan);
                exitedProcess.Monitoring = ReportManualRestartsAsync(exitedProcess, stop);
                exited.Add(exitedProcess);
            }

            // A node that was restarted by hand is not a child, but it still needs the router, so it keeps the cluster running.
            var hasNode = alive.Exists(static child => IsNode(child.Plan))
                || exited.Exists(static process => IsNode(process.Plan) && process.IsBack);
            if (!hasNode && !IsRestartExpected())
            {
                await log.WriteLineAsync("No node is left.", CancellationToken.None);
                return false;
            }
        }
    }

    /// <summary>Stops every process, including nodes that were restarted by hand: asks first, waits, then kills.</summary>
    public async Task StopAsync()
    {
        var children = Children;
        var externalNodes = Nodes.Where(node => Find(node.Name) is null).ToList();
        foreach (var child in children)
        {
            child.RequestExit();
        }

        await Task.WhenAll(externalNodes.Select(StopExternalNodeAsync));

        var all = Task.WhenAll(children.Select(c => c.Ended));
        if (!await ExitsInTimeAsync(all))
        {
            foreach (var child in children.Where(c => !c.Ended.IsCompleted))
            {
                await log.WriteLineAsync($"{child.Plan.Name} has not exited; killing it (what it acknowledged is on disk)");
                child.Kill();
            }

            _ = await all;
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        foreach (var child in Children)
        {
            child.Dispose();
        }

        _changed.Dispose();
    }

    /// <summary>The process ids by name, so that a user can kill one.</summary>
    public string PidOf(DevProcess process) => Find(process.Name)?.Id.ToString(CultureInfo.InvariantCulture) ?? "-";

    private bool WasRemoved(ChildProcess child)
    {
        lock (_gate)
        {
            return _removed.Contains(child);
        }
    }

    /// <summary>True if <see cref="Kill"/> has stopped a process that its caller has yet to restart.</summary>
    private bool IsRestartExpected()
    {
        lock (_gate)
        {
            return _killedForRestart.Count > 0;
        }
    }

    private async Task<bool> ExitsInTimeAsync(Task ending)
    {
        await ending.WaitAsync(ExitTimeout, Time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return ending.IsCompleted;
    }

    /// <summary>Stops a node that was restarted in another terminal. There is no pipe to such a process.</summary>
    private async Task StopExternalNodeAsync(DevProcess node)
    {
        if (node.Pid is not { } pid)
        {
            return;
        }

        Processes.Terminate(pid);
        var requested = Time.GetTimestamp();

        // Each read of Pid looks at the node's data directory again, so it becomes null when the process has exited.
        while (node.Pid is not null)
        {
            if (Time.GetElapsedTime(requested) > ExitTimeout)
            {
                Processes.Kill(pid);
            }

            await Task.Delay(PollInterval, Time);
        }
    }

    private static bool IsNode(DevProcess process) => process.Arguments[0] is "node";

    private string LogOf(DevProcess process) => Path.Combine(logDir, process.Name + ".log");

    private async Task ReportExitAsync(ChildProcess gone)
    {
        var code = await gone.Ended;

        // By the convention of Unix, a process that a signal has killed has the exit code 128 plus the signal's number.
        var how = code > 128 ? $"was killed by signal {code - 128}" : $"exited with code {code}";
        await log.WriteLineAsync($"{gone.Plan.Name} (pid {gone.Id}) {how}; its log is {LogOf(gone.Plan)}");
        var hasFailedByItself = code is not (0 or > 128);
        if (hasFailedByItself)
        {
            foreach (var line in gone.Tail.TakeLast(5))
            {
                await log.WriteLineAsync($"  {line}");
            }
        }

        await log.WriteLineAsync($"Start it again in another terminal:\n  {gone.Plan.CommandLine}");
    }

    /// <summary>Reports each time that a process is restarted in another terminal, and each time that it exits again.</summary>
    private async Task ReportManualRestartsAsync(ExitedProcess exitedProcess, CancellationToken stop)
    {
        // If Find has a process of that name, this class has restarted it as a child, and WatchAsync monitors it instead.
        while (await ReadyAsync(exitedProcess.Plan, stop) && Find(exitedProcess.Plan.Name) is null)
        {
            exitedProcess.IsBack = true;
            _ = _changed.Release();
            await log.WriteLineAsync($"{exitedProcess.Plan.Name} is back", CancellationToken.None);
            if (!await WaitUntilGoneAsync(exitedProcess.Plan.Http, stop))
            {
                return;
            }

            await log.WriteLineAsync(
                $"{exitedProcess.Plan.Name} is gone again: nothing listens at {exitedProcess.Plan.Http}. "
                    + $"Start it again in another terminal:\n  {exitedProcess.Plan.CommandLine}",
                CancellationToken.None);
            exitedProcess.IsBack = false;
            _ = _changed.Release();
        }
    }

    /// <summary>
    /// Waits until the process accepts no connection. A node that is slow or has no quorum still accepts them. False if cancelled before.
    /// </summary>
    private async Task<bool> WaitUntilGoneAsync(HostPort address, CancellationToken cancel)
    {
        try
        {
            while (true)
            {
                using var probe = new TcpClient();
                await probe.ConnectAsync(address.Host, address.Port, cancel);
                await Task.Delay(PollInterval, Time, cancel);
            }
        }
        catch (SocketException)
        {
            return true;
        }
        catch (OperationCanceledException)
        {
            return false;
        }
    }

    /// <summary>Waits until the process is ready. False if cancelled before.</summary>
    public async Task<bool> ReadyAsync(DevProcess process, CancellationToken cancel)
    {
        using var client = new FlotillaClient(
            options with { Endpoints = [process.Http], Timeout = ProbeTimeout, ReadAttemptTimeout = ProbeTimeout });
        try
        {
            while (true)
            {
                var requested = Time.GetTimestamp();
                if (await client.IsReadyAsync(cancel) || await IsSpareAsync(client, process.Name, cancel))
                {
                    return true;
                }

                // A refused connection fails at once, so wait before the next attempt.
                var pause = TimeSpan.FromMilliseconds(50) - Time.GetElapsedTime(requested);
                await Task.Delay(pause > TimeSpan.Zero ? pause : TimeSpan.Zero, Time, cancel);
            }
        }
        catch (OperationCanceledException)
        {
            return false;
        }
    }

    /// <summary>True if the node was removed from every shard. It never becomes ready, and the cluster works without it.</summary>
    private static async Task<bool> IsSpareAsync(FlotillaClient client, string name, CancellationToken cancel) =>
        (await client.ConfigAsync(cancel)).Document is { Shards.Count: > 0 } config
        && config.Shards.All(
            shard => shard.Leader is not null && !shard.Voters.Concat(shard.Learners).Contains(name, StringComparer.Ordinal));

    /// <summary>A process that has exited and may have been restarted in another terminal.</summary>
    private sealed class ExitedProcess(DevProcess plan)
    {
        private volatile bool _isBack;

        public DevProcess Plan { get; } = plan;

        public bool IsBack
        {
            get => _isBack;
            set => _isBack = value;
        }

        /// <summary>The task of <see cref="ReportManualRestartsAsync"/> for this process.</summary>
        public Task Monitoring { get; set; } = Task.CompletedTask;
    }
}
