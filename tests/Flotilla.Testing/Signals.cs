using System.Diagnostics;

namespace Flotilla.Testing;

/// <summary>Sends signals through the shell, since a minimal system has no program <c>kill</c>.</summary>
public static class Signals
{
    /// <summary>Sends a signal, such as STOP or TERM, to a process that the test has started.</summary>
    public static void Send(int processId, string signal)
    {
        Needs.Linux();
        _ = Process.Run("/bin/sh", ["-c", $"kill -{signal} {processId}"], silent: true);
    }
}
