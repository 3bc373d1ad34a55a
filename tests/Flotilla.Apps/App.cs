using System.Collections.Concurrent;
using System.Diagnostics;
using Flotilla.Testing;

namespace Flotilla.Apps;

/// <summary>A process of this program, as a test sees it.</summary>
public sealed class App : IDisposable
{
    private static readonly Notifier Printed = new();

    private readonly Process _process;
    private readonly ConcurrentQueue<string> _errors = new();
    private readonly ConcurrentQueue<string> _lines = new();

    public App(params string[] arguments)
    {
        _process = Process.Start(new ProcessStartInfo("dotnet", [typeof(App).Assembly.Location, .. arguments])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,

            // The runtime's pool of buffers would look like a leak. With these settings it keeps one of each size, and none for each
            // thread.
            Environment =
            {
                ["DOTNET_SYSTEM_BUFFERS_SHAREDARRAYPOOL_MAXPARTITIONCOUNT"] = "1",
                ["DOTNET_SYSTEM_BUFFERS_SHAREDARRAYPOOL_MAXARRAYSPERPARTITION"] = "1",
                ["DOTNET_GCHighMemPercent"] = "1",
            },
        })!;
        _process.OutputDataReceived += (_, line) => Hear(_lines, line.Data);
        _process.ErrorDataReceived += (_, line) => Hear(_errors, line.Data);
        _process.Exited += static (_, _) => Printed.Notify();
        _process.EnableRaisingEvents = true;
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
    }

    public int Id => _process.Id;

    public bool HasExited => _process.HasExited;

    /// <summary>The lines that the process has printed. Throws if it has exited with an error.</summary>
    public IReadOnlyList<string> Lines => _process.HasExited && !_errors.IsEmpty
        ? throw new InvalidOperationException(string.Join('\n', _errors))
        : [.. _lines];

    /// <summary>Waits for a condition on the <see cref="Lines"/> of any of these processes.</summary>
    public static Task UntilAsync(Func<bool> condition, string what, TimeSpan? timeout = null) =>
        Printed.UntilAsync(condition, what, timeout);

    public void Tell(string line) => _process.StandardInput.WriteLine(line);

    /// <summary>Sends a signal, such as STOP or CONT.</summary>
    public Task SignalAsync(string signal) => Process.RunAsync("sh", ["-c", $"kill -{signal} {Id}"]);

    /// <summary>Kills it, and reads all that it has printed.</summary>
    public Task KillAsync()
    {
        _process.Kill();
        return _process.WaitForExitAsync();
    }

    public void Dispose()
    {
        _process.Kill();
        _process.Dispose();
    }

    private static void Hear(ConcurrentQueue<string> into, string? line)
    {
        if (line is not null)
        {
            into.Enqueue(line);
            Printed.Notify();
        }
    }
}
