using System.Runtime.InteropServices;

namespace Flotilla.Machines.Linux;

/// <summary>The allocator of the C library, from which RocksDB, OpenSSL and the runtime's compiler take their memory.</summary>
internal static partial class Malloc
{
    /// <summary>Returns the allocator's free pages to the system. Otherwise glibc keeps them for the threads that used them last.</summary>
    public static void Trim()
    {
        try
        {
            _ = Trim(keptBytes: 0);
        }
        catch (EntryPointNotFoundException)
        {
            // musl has no such function, and returns free pages by itself.
        }
    }

    [LibraryImport("libc", EntryPoint = "malloc_trim")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Trim(nuint keptBytes);
}
