using System.Runtime.InteropServices;

namespace Flotilla.Machines.Linux;

/// <summary>The priority of a thread on Linux, where .NET's own property has no effect.</summary>
internal static partial class Niceness
{
    /// <summary>On a busy processor such a thread gets a fifth of another one's time.</summary>
    private const int Lowered = 7;

    /// <summary>Lets other threads go before the calling one. It does nothing on other systems.</summary>
    public static void LowerOwnPriority()
    {
        if (OperatingSystem.IsLinux())
        {
            _ = Nice(Lowered); // A failure costs only latency.
        }
    }

    [LibraryImport("libc", EntryPoint = "nice")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Nice(int increment);
}
