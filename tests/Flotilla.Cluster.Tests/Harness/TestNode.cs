using System.Diagnostics;
using System.Text;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>One node of a test cluster: its addresses, its process if it runs, and its output.</summary>
internal sealed class TestNode(string id)
{
    private readonly StringBuilder _said = new();
    private readonly Notifier _heard = new();

    public string Id { get; } = id;

    public HostPort Http { get; } = new("127.0.0.1", TestPorts.Next());

    public HostPort Rpc { get; } = new("127.0.0.1", TestPorts.Next());

    /// <summary>The program that the node runs from its next start on.</summary>
    public string Program { get; set; } = Shell.Cli;

    /// <summary>The command prefix under which the node runs from its next start on: a program and its arguments.</summary>
    public string[] Under { get; set; } = [];

    public Process? Process { get; private set; }

    public bool IsRunning => Process is { HasExited: false };

    public string Said
    {
        get
        {
            lock (_said)
            {
                return _said.ToString();
            }
        }
    }

    /// <summary>Starts the program with these arguments.</summary>
    public void Start(string[] arguments)
    {
        string[] command = [.. Under, "dotnet", Program, .. arguments];
        Process = Shell.Start(command[0], command[1..], takesInput: true);
        Process.OutputDataReceived += Hear;
        Process.ErrorDataReceived += Hear;
        Process.BeginOutputReadLine();
        Process.BeginErrorReadLine();
    }

    public async Task ReadyAsync()
    {
        using var client = Client();
        await Eventually.IsTrueAsync(
            async () => !IsRunning || await client.IsReadyAsync(), () => $"{Id} is ready; it said:\n{Said}", seconds: 180);
        Assert.True(IsRunning, Said);
    }

    /// <summary>Waits until its output has these words.</summary>
    public Task SaysAsync(string words) =>
        _heard.UntilAsync(() => Said.Contains(words, StringComparison.Ordinal), () => $"{Id} says '{words}'; it said:\n{Said}");

    /// <summary>The node's report on its replicas, or null if it does not answer.</summary>
    public async Task<RaftStatusDocument?> StatusAsync()
    {
        using var client = Client();
        return (await client.RaftStatusAsync()).Document;
    }

    /// <summary>Sends SIGKILL, and waits until the process is gone.</summary>
    public async Task KillAsync()
    {
        if (Process is { HasExited: false } process)
        {
            process.Kill(entireProcessTree: true);
            await process.WaitForExitAsync();
        }
    }

    /// <summary>Sends SIGTERM, and waits until the process has handed over and ended.</summary>
    public async Task StopAsync()
    {
        Shell.Signal(Process!, "TERM");
        await Process!.WaitForExitAsync();
    }

    /// <summary>Waits until the process has exited by itself, and its output is complete.</summary>
    public Task EndedAsync() => Process!.WaitForExitAsync();

    /// <summary>Sends a line to the node's standard input.</summary>
    public void Tell(string line) => Process!.StandardInput.WriteLine(line);

    public void Pause() => Shell.Signal(Process!, "STOP");

    public void Continue() => Shell.Signal(Process!, "CONT");

    private FlotillaClient Client() => new(new FlotillaClientOptions { Endpoints = [Http], Timeout = TimeSpan.FromSeconds(2) });

    private void Hear(object sender, DataReceivedEventArgs line)
    {
        lock (_said)
        {
            _said.Append(line.Data).Append('\n');
        }

        _heard.Notify();
    }
}
