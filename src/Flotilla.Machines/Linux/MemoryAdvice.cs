using System.Runtime.InteropServices;

namespace Flotilla.Machines.Linux;

/// <summary>Tells Linux how whole pages of native memory are used (<c>madvise</c>). Does nothing on other systems.</summary>
internal static partial class MemoryAdvice
{
    private const int DontNeed = 4;
    private const int NoHugePage = 15;

    /// <summary>The memory loses its content, and takes no RAM until it is written again.</summary>
    public static void Discard(Span<byte> memory) => Advise(memory, DontNeed);

    /// <summary>The memory takes RAM only where it is written. A huge page would take 2 MiB at once, and may wait for the kernel.</summary>
    public static void AvoidHugePages(Span<byte> memory) => Advise(memory, NoHugePage);

    private static void Advise(Span<byte> memory, int advice)
    {
        if (OperatingSystem.IsLinux())
        {
            _ = Advise(memory, (nuint)memory.Length, advice); // Advice that fails costs only memory.
        }
    }

    [LibraryImport("libc", EntryPoint = "madvise")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Advise(Span<byte> memory, nuint length, int advice);
}
