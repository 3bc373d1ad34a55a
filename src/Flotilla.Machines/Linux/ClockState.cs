using System.Runtime.InteropServices;

namespace Flotilla.Machines.Linux;

/// <summary>What the kernel knows about the quality of its clock.</summary>
public static partial class ClockState
{
    // TIME_ERROR: the result of adjtimex for a clock that is not synchronized.
    private const int TimeError = 5;

    /// <summary>Whether a service such as NTP keeps the clock synchronized; null if the kernel does not report it.</summary>
    public static bool? IsSynchronized()
    {
        // This array stands in for a struct timex, and is larger than that on any platform. All zeros mean: only read the state.
        var request = new long[64];
        var state = OperatingSystem.IsLinux() ? AdjustTime(ref request[0]) : -1;
        if (state < 0)
        {
            return null;
        }

        return state != TimeError;
    }

    [LibraryImport("libc", EntryPoint = "adjtimex")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int AdjustTime(ref long request);
}
