using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;

namespace Flotilla.Cli.Dev;

/// <summary>Controls other processes in the same way on every system. <c>Flotilla.Local</c> compiles this file too.</summary>
internal static class Processes
{
    // PosixSignal has no name for SIGSTOP, but takes the number of the system, which differs between Linux and macOS.
    private static PosixSignal StopSignal => (PosixSignal)(OperatingSystem.IsLinux() ? 19 : 17);

    private static PosixSignal ContinueSignal => OperatingSystem.IsWindows() ? default : PosixSignal.SIGCONT;

    /// <summary>
    /// Removes the variables that stand for flags from a child's environment, because its command line has all its flags. FLOTILLA_POLLER
    /// stays, because it has no flag.
    /// </summary>
    public static void ForgetSettings(ProcessStartInfo start)
    {
        var settings = start.Environment.Keys.Where(static name => name.StartsWith("FLOTILLA_", StringComparison.Ordinal));
        foreach (var name in settings.Where(static name => name is not "FLOTILLA_POLLER").ToList())
        {
            start.Environment.Remove(name);
        }
    }

    /// <summary>Passes on each line of a child's output and errors, from two threads. Completes after the last line.</summary>
    public static Task ReadLinesAsync(Process child, Action<string> onLine) =>
        Task.WhenAll(ReadLinesAsync(child.StandardOutput.BaseStream, onLine), ReadLinesAsync(child.StandardError.BaseStream, onLine));

    /// <summary>Stops all threads of a process, if it exists. Windows counts these calls, so don't pause a paused process.</summary>
    public static void Pause(int id) => Signal(id, StopSignal, static process => _ = NtSuspendProcess(process.SafeHandle));

    /// <summary>Lets a paused process continue, if it exists.</summary>
    public static void Resume(int id) => Signal(id, ContinueSignal, static process => _ = NtResumeProcess(process.SafeHandle));

    /// <summary>Asks a process to exit, if it exists. Windows has no such request, so there it is killed.</summary>
    public static void Terminate(int id) => Signal(id, PosixSignal.SIGTERM, static process => process.Kill());

    /// <summary>Kills a process, if it exists.</summary>
    public static void Kill(int id) => IfRunning(id, static process => process.Kill());

    private static void Signal(int id, PosixSignal signal, Action<Process> onWindows) =>
        IfRunning(id, OperatingSystem.IsWindows() ? onWindows : process => _ = process.Signal(signal));

    private static void IfRunning(int id, Action<Process> action)
    {
        try
        {
            using var process = Process.GetProcessById(id);
            action(process);
        }
        catch (Exception gone) when (gone is ArgumentException or InvalidOperationException or Win32Exception)
        {
            // The process has already exited.
        }
    }

    // On Windows even an asynchronous read of such a pipe blocks a thread, and a few children would block the whole pool.
    private static Task ReadLinesAsync(Stream pipe, Action<string> onLine) => Task.Factory.StartNew(
        () =>
        {
            using var reader = new StreamReader(pipe);
            while (reader.ReadLine() is { } line)
            {
                onLine(line);
            }
        },
        CancellationToken.None,
        TaskCreationOptions.LongRunning,
        TaskScheduler.Default);

#pragma warning disable SYSLIB1054 // Generated marshalling would need unsafe code.
    [DllImport("ntdll")]
    private static extern int NtSuspendProcess(SafeHandle process);

    [DllImport("ntdll")]
    private static extern int NtResumeProcess(SafeHandle process);
#pragma warning restore SYSLIB1054
}
