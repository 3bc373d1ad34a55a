using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Launcher;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>One node of a test cluster: its addresses, its process if it runs, and its output.</summary>
internal sealed class TestNode(string id)
{
    private string? _log;

    public string Id { get; } = id;

    public HostPort Http { get; } = new("127.0.0.1", TestPorts.Next());

    public HostPort Rpc { get; } = new("127.0.0.1", TestPorts.Next());

    /// <summary>The program that the node runs from its next start on.</summary>
    public string Program { get; set; } = Shell.Cli;

    /// <summary>The command prefix under which the node runs from its next start on: a program and its arguments.</summary>
    public string[] Under { get; set; } = [];

    public LaunchedProcess? Process { get; private set; }

    public bool IsRunning => Process is { HasExited: false };

    /// <summary>The output of all its starts so far.</summary>
    public string Said => _log is null ? "" : File.ReadAllText(_log);

    /// <summary>Starts the program with these arguments, and with its output in a file of this folder.</summary>
    public void Start(string[] arguments, string folder)
    {
        _log = Path.Combine(folder, $"{Id}-{Http.Port}.log");
        Process = new LaunchedProcess([.. Under, "dotnet", Program, .. arguments], _log, _log, takesInput: true);
    }

    public async Task ReadyAsync()
    {
        using var client = Client();
        await Eventually.IsTrueAsync(
            async () => !IsRunning || await client.IsReadyAsync(), () => $"{Id} is ready; it said:\n{Said}", seconds: 180);
        Assert.True(IsRunning, Said);
    }

    /// <summary>Waits until its output has these words.</summary>
    public Task SaysAsync(string words) => Eventually.IsTrueAsync(
        () => Task.FromResult(Said.Contains(words, StringComparison.Ordinal)), () => $"{Id} says '{words}'; it said:\n{Said}");

    /// <summary>The node's report on its replicas, or null if it does not answer.</summary>
    public async Task<RaftStatusDocument?> StatusAsync()
    {
        using var client = Client();
        return (await client.RaftStatusAsync()).Document;
    }

    /// <summary>Sends SIGKILL, and waits until the process is gone.</summary>
    public Task KillAsync() => Process?.KillAsync() ?? Task.CompletedTask;

    /// <summary>Sends SIGTERM, and waits until the process has handed over and ended.</summary>
    public async Task StopAsync()
    {
        Process!.Signal("TERM");
        await Process.WaitForExitAsync();
    }

    /// <summary>Waits until the process has exited by itself.</summary>
    public Task EndedAsync() => Process!.WaitForExitAsync();

    /// <summary>Sends a line to the node's standard input.</summary>
    public void Tell(string line) => Process!.WriteLine(line);

    public void Pause() => Process!.Signal("STOP");

    public void Continue() => Process!.Signal("CONT");

    private FlotillaClient Client() => new(new FlotillaClientOptions { Endpoints = [Http], Timeout = TimeSpan.FromSeconds(2) });
}
