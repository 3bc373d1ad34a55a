using System.Diagnostics;

namespace Flotilla.Testing;

/// <summary>Sends signals through the shell, since a minimal system has no program <c>kill</c>.</summary>
public static class Signals
{
    /// <summary>Sends a signal, such as STOP or TERM, to a process that the test has started.</summary>
    public static void Send(int processId, string signal)
    {
        Needs.Linux();
        using var kill = Process.Start("/bin/sh", ["-c", $"kill -{signal} {processId} 2> /dev/null"]);
        kill.WaitForExit();
    }
}
