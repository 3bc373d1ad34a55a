using System.Runtime.InteropServices;

namespace Flotilla.Machines.Linux;

/// <summary>
/// The allocator of glibc, from which RocksDB, OpenSSL and the runtime's compiler take their memory. With other C libraries, the methods
/// do nothing.
/// </summary>
public static partial class Malloc
{
    // The parameters of mallopt(3).
    private const int TrimThreshold = -1;
    private const int MmapThreshold = -3;
    private const int ArenaMax = -8;

    /// <summary>Does not grow with the cores, because a node with little memory may run on a large host.</summary>
    private const int MaxArenas = 4;

    /// <summary>The value with which glibc starts both thresholds. It raises them whenever a larger block is freed.</summary>
    private const int InitialThresholdBytes = 128 << 10;

    private static readonly bool IsGlibc = OperatingSystem.IsLinux()
        && NativeLibrary.TryGetExport(NativeLibrary.GetMainProgramHandle(), "gnu_get_libc_version", out _);

    /// <summary>
    /// Makes new threads share the existing arenas. A freed block can only be reused by the threads of its arena, so with an arena for each
    /// reader, RocksDB's block cache spreads over more and more pages. Call this before starting any thread: glibc fixes its limit once it
    /// has nine arenas, and the runtime's own threads already have six, which stay in use.
    /// </summary>
    public static void LimitArenas()
    {
        if (IsGlibc)
        {
            _ = SetOption(ArenaMax, MaxArenas);
        }
    }

    /// <summary>
    /// Returns the allocator's free pages to the system. From now on, it also returns large blocks as soon as they are freed, because
    /// <c>malloc_trim</c> skips the free space at the end of a thread's arena.
    /// </summary>
    internal static void Trim()
    {
        if (IsGlibc)
        {
            _ = SetOption(TrimThreshold, InitialThresholdBytes);
            _ = SetOption(MmapThreshold, InitialThresholdBytes);
            _ = Trim(keptBytes: 0);
        }
    }

    [LibraryImport("libc", EntryPoint = "mallopt")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int SetOption(int parameter, int value);

    [LibraryImport("libc", EntryPoint = "malloc_trim")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Trim(nuint keptBytes);
}
