using System.Diagnostics;
using System.Runtime.InteropServices;

namespace Flotilla.Machines.Real;

/// <summary>
/// <c>CLOCK_BOOTTIME</c>: a monotonic clock that also counts while the machine is suspended. <see cref="Stopwatch"/> does not, so a
/// leader's lease would outlast the suspension (hazard 33).
/// </summary>
internal static partial class BootClock
{
    private const int ClockThreadCputime = 3;
    private const int ClockBoottime = 7;

    /// <summary>Nanoseconds since the machine started. Other systems than Linux use the framework's clock, and no leases.</summary>
    public static long NowNs()
    {
        if (!OperatingSystem.IsLinux())
        {
            return Stopwatch.GetElapsedTime(0).Ticks * TimeSpan.NanosecondsPerTick;
        }

        if (GetTime(ClockBoottime, out var time) != 0)
        {
            throw new PlatformNotSupportedException("This kernel has no CLOCK_BOOTTIME.");
        }

        return (time.Seconds * 1_000_000_000L) + time.Nanoseconds;
    }

    /// <summary>The CPU time of the calling thread; the elapsed time if the system does not report CPU time.</summary>
    public static TimeSpan OfThread() => OperatingSystem.IsLinux() && GetTime(ClockThreadCputime, out var time) == 0
        ? new((time.Seconds * TimeSpan.TicksPerSecond) + (time.Nanoseconds / TimeSpan.NanosecondsPerTick))
        : Stopwatch.GetElapsedTime(0);

    [LibraryImport("libc", EntryPoint = "clock_gettime")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    [SuppressGCTransition]
    private static partial int GetTime(int clock, out TimeSpec time);

    [StructLayout(LayoutKind.Sequential)]
    private readonly record struct TimeSpec(nint Seconds, nint Nanoseconds);
}
