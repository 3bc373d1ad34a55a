using Flotilla.Launcher;
using Flotilla.LongRun.Report;

namespace Flotilla.LongRun.Cluster;

/// <summary>The process of one node, through all of its starts.</summary>
internal sealed class Node(int number, string folder, string log, Journal journal)
{
    private string[] _command = [];
    private volatile LaunchedProcess? _process;

    public string Id { get; } = $"n{number}";

    public string Http { get; } = $"127.0.0.1:{8000 + number}";

    public string Rpc { get; } = $"127.0.0.1:{9000 + number}";

    public string Resp { get; } = $"127.0.0.1:{7000 + number}";

    /// <summary>Each zone has two nodes, once the sixth one has joined.</summary>
    public string Zone { get; } = $"{"abc"[(number - 1) % 3]}";

    public NodeCommand CommandLine => new(Id, Http, Rpc, DataFolder);

    public Disk Disk { get; } = new(folder);

    public Clock Clock { get; } = new($"{folder}.clock");

    public string Log => log;

    /// <summary>Whether the node has a disk, and should run unless a fault has just stopped it.</summary>
    public bool IsMember { get; set; }

    /// <summary>The memory of its process in RAM; null while it has none.</summary>
    public long? ResidentBytes => _process?.ResidentBytes;

    private string DataFolder => Path.Join(folder, "data");

    public async Task BeginAsync(string[] command)
    {
        await Disk.CreateAsync();
        await Clock.SetAsync(TimeSpan.Zero);
        _command = [.. Clock.Environment, .. command];
        IsMember = true;
        Start();
    }

    public void Start()
    {
        var process = new LaunchedProcess(_command, log, log);
        _process = process;
        _ = journal.WatchAsync(MustNotEndAsync(process));
    }

    public async Task KillAsync()
    {
        var process = _process!;
        _process = null;
        await process.KillAsync();
    }

    /// <summary>Deletes all data of the node, which must be down.</summary>
    public void Wipe() => Directory.Delete(DataFolder, recursive: true);

    public Task FreezeAsync() => SignalAsync("STOP");

    public Task ThawAsync() => SignalAsync("CONT");

    private Task SignalAsync(string signal) => Task.Run(() => _process!.Signal(signal));

    private async Task MustNotEndAsync(LaunchedProcess process)
    {
        await process.WaitForExitAsync();
        Claim.That(_process != process, $"{Id} has ended by itself with exit code {process.ExitCode}: see {log}");
    }
}
