using Flotilla.Contracts;

namespace Flotilla.Bench.Servers;

/// <summary>One server of a cluster. It keeps its folder and addresses over restarts.</summary>
internal sealed class Server(string name, Workspace workspace)
{
    private string[] _command = [];

    public string Name => name;

    public string Folder { get; } = workspace.NewFolder();

    public HostPort Http { get; } = workspace.NewAddress();

    public HostPort Rpc { get; } = workspace.NewAddress();

    public HostPort Resp { get; } = workspace.NewAddress();

    public HostPort RespCluster { get; } = workspace.NewAddress();

    public Child Process { get; private set; } = null!;

    public void Start(params string[] command)
    {
        // A killed .NET process leaves its diagnostic pipes in TMPDIR.
        _command = [$"TMPDIR={workspace.NewFolder()}", .. command];
        StartAgain();
    }

    public void StartAgain() => Process = workspace.Start(_command);

    /// <summary>Sends a signal, such as <c>STOP</c>.</summary>
    public Task SignalAsync(string signal) => Task.Run(() => Process.Signal(signal));

    /// <summary>The disk space of a subfolder. Files that vanish meanwhile are no error.</summary>
    public async Task<double> DiskMiBAsync(string subfolder) =>
        double.Parse(await workspace.RunAsync("sh", "-c", "du -sm \"$0\" | cut -f1 | grep . || echo 0", $"{Folder}/{subfolder}"));
}
