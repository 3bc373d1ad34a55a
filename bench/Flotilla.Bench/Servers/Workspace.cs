using System.Net.NetworkInformation;
using Flotilla.Contracts;

namespace Flotilla.Bench.Servers;

/// <summary>
/// Owns the processes, files and ports of a run. Disposing it kills the processes and removes the files, even while a scenario runs.
/// </summary>
internal sealed class Workspace : IDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("flotilla-bench-").FullName;
    private readonly List<Child> _children = [];
    private readonly Lock _lock = new();
    private int _folders;

    // Below Linux's ephemeral port range, where an outgoing connection could take the port of a restarting node.
    private int _port = Random.Shared.Next(20_000, 28_000);

    /// <summary>The checkout in which this program was built.</summary>
    public static string Checkout { get; } = Path.GetFullPath("../../../../..", AppContext.BaseDirectory);

    public bool IsClosed { get; private set; }

    public string NewFolder()
    {
        lock (_lock)
        {
            ObjectDisposedException.ThrowIf(IsClosed, this);
            return Directory.CreateDirectory($"{_folder}/{++_folders}").FullName;
        }
    }

    public HostPort NewAddress()
    {
        var taken = IPGlobalProperties.GetIPGlobalProperties().GetActiveTcpListeners();
        do
        {
            _port++;
        }
        while (taken.Any(listener => listener.Port == _port));
        return new HostPort("127.0.0.1", _port);
    }

    /// <summary>Starts a command, which may begin with <c>VARIABLE=VALUE</c>.</summary>
    public Child Start(params string[] command)
    {
        lock (_lock)
        {
            var child = new Child(command, NewFolder());
            _children.Add(child);
            return child;
        }
    }

    /// <summary>Runs a command, and returns its output. Throws <see cref="IOException"/> if it fails.</summary>
    public Task<string> RunAsync(params string[] command) => Start(command).FinishAsync();

    public void Dispose()
    {
        lock (_lock)
        {
            IsClosed = true;
            _children.ForEach(static child => child.Dispose());
            Directory.Delete(_folder, recursive: true);
        }
    }
}
