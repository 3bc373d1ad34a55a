using System.Runtime.InteropServices;

namespace Flotilla;

/// <summary>What Linux knows about a file and .NET does not tell.</summary>
/// <param name="Mode">Its type and permissions, as in <c>stat</c>.</param>
/// <param name="Owner">The user id of its owner.</param>
internal readonly partial record struct FileStatus(int Mode, uint Owner)
{
    /// <summary>The status of a file; null if it can't be found. Only for Linux.</summary>
    public static FileStatus? Of(string path, bool followLinks = true)
    {
        // Uses statx, whose layout is the same on every architecture: stx_uid is the 32 bits at byte 20, stx_mode the 16 at 28.
        const int workingDirectory = -100;
        const int noFollow = 0x100;
        const uint typeModeAndOwner = 1 | 2 | 8;
        Span<byte> found = stackalloc byte[256];
        if (StatX(workingDirectory, path, followLinks ? 0 : noFollow, typeModeAndOwner, ref MemoryMarshal.GetReference(found)) != 0)
        {
            return null;
        }

        return new FileStatus(Mode: MemoryMarshal.Read<ushort>(found[28..]), Owner: MemoryMarshal.Read<uint>(found[20..]));
    }

    [LibraryImport("libc", EntryPoint = "statx", StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int StatX(int directory, string path, int flags, uint mask, ref byte found);
}
