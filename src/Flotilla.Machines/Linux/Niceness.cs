using System.Runtime.InteropServices;

namespace Flotilla.Machines.Linux;

/// <summary>The priority of a thread on Linux, where .NET's own property has no effect.</summary>
internal static partial class Niceness
{
    /// <summary>On a busy processor such a thread gets a fifth of another one's time.</summary>
    private const int Lowered = 7;

    private const int OfOneThread = 0;
    private const int ThisThread = 0;

    /// <summary>Lets other threads go before the calling one. It does nothing on other systems.</summary>
    public static void LowerOwnPriority()
    {
        if (OperatingSystem.IsLinux())
        {
            // It counts from the main thread, since this one may have inherited a lowered priority. A failure costs only latency.
            _ = SetPriority(OfOneThread, ThisThread, GetPriority(OfOneThread, Environment.ProcessId) + Lowered);
        }
    }

    [LibraryImport("libc", EntryPoint = "getpriority")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int GetPriority(int kind, int thread);

    [LibraryImport("libc", EntryPoint = "setpriority")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int SetPriority(int kind, int thread, int niceness);
}
