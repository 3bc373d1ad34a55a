using System.Runtime.InteropServices;

namespace Flotilla.Machines.Real;

/// <summary>
/// How many files and sockets this process may open, and how many of them clients may use. Clients never get the last ones, because .NET
/// opens files to start threads and to load assemblies, and may terminate the process if it can't.
/// </summary>
public static partial class OpenFiles
{
    /// <summary>
    /// Files that a process of ours has open before the first client connects, rounded up. Most are two for each assembly. With
    /// <c>ulimit -n</c> at this value, a node just starts.
    /// </summary>
    public const int Own = 160;

    /// <summary>
    /// The limit of this process (<c>ulimit -n</c>). .NET raises the soft limit to the hard one. <see cref="long.MaxValue"/> if
    /// it is unknown.
    /// </summary>
    public static long Limit { get; } = Read();

    /// <summary>
    /// How many connections a listener may have: this many quarters of the files that <see cref="Own"/> leaves. Listeners never
    /// get the last quarter. It is for log segments, snapshots, and streams to other processes.
    /// </summary>
    public static long ForClients(int quarters, long limit) => Math.Max(4, (limit - Own) / 4 * quarters);

    private static long Read()
    {
        // RLIMIT_NOFILE; the same on x64 and arm64.
        var openFiles = OperatingSystem.IsLinux() ? 7 : 8;
        return !OperatingSystem.IsWindows() && GetResourceLimit(openFiles, out var limit) == 0 && limit.Current <= long.MaxValue
            ? (long)limit.Current
            : long.MaxValue;
    }

    [LibraryImport("libc", EntryPoint = "getrlimit")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int GetResourceLimit(int resource, out ResourceLimit limit);

    [StructLayout(LayoutKind.Sequential)]
    private readonly struct ResourceLimit
    {
        public readonly ulong Current;
        public readonly ulong Most;
    }
}
