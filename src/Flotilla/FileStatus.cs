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
        // Uses statx, because the layout of its result is the same on every architecture. The comments give the names in statx(2).
        const int workingDirectory = -100; // AT_FDCWD
        const int noFollow = 0x100; // AT_SYMLINK_NOFOLLOW
        const uint typeModeAndOwner = 1 | 2 | 8; // STATX_TYPE | STATX_MODE | STATX_UID
        const int resultBytes = 256; // struct statx
        const int ownerOffset = 20; // stx_uid
        const int modeOffset = 28; // stx_mode
        Span<byte> found = stackalloc byte[resultBytes];
        if (StatX(workingDirectory, path, followLinks ? 0 : noFollow, typeModeAndOwner, ref MemoryMarshal.GetReference(found)) != 0)
        {
            return null;
        }

        return new FileStatus(Mode: MemoryMarshal.Read<ushort>(found[modeOffset..]), Owner: MemoryMarshal.Read<uint>(found[ownerOffset..]));
    }

    [LibraryImport("libc", EntryPoint = "statx", StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int StatX(int directory, string path, int flags, uint mask, ref byte found);
}
