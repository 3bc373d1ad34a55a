using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Flotilla.Machines.Disk;

/// <summary>
/// Linux calls that the framework does not offer: allocation in advance, and locks that report errors. The calls for locks and for the
/// umask also work on macOS.
/// </summary>
internal static partial class NativeMethods
{
    /// <summary>
    /// Reserves disk space for the first <paramref name="bytes"/> bytes of a file, without changing its length. Does nothing on a
    /// file system that can't do this.
    /// </summary>
    public static void Allocate(SafeFileHandle handle, long bytes, string path)
    {
        const int keepSize = 1;
        const int operationNotSupported = 95;
        const int notImplemented = 38;
        var result = FAllocate(handle, keepSize, 0, bytes);
        if (result != 0 && Marshal.GetLastPInvokeError() is not (operationNotSupported or notImplemented))
        {
            throw Failure("fallocate", path);
        }
    }

    /// <summary>Locks an open file for this process. False if another process has the lock.</summary>
    public static bool TryLock(SafeFileHandle handle, string path)
    {
        const int exclusiveWithoutWaiting = 2 | 4; // LOCK_EX | LOCK_NB
        const int unlock = 8;

        // The framework may have locked this handle already, and Linux's SMB client refuses a second lock. So unlock it first.
        _ = FLock(handle, unlock);
        if (FLock(handle, exclusiveWithoutWaiting) == 0)
        {
            return true;
        }

        if (Marshal.GetLastPInvokeError() == LockedFile.HeldElsewhere)
        {
            return false;
        }

        throw new IOException(
            $"{Failure("flock", path).Message} Without a lock two processes could write there at once, "
            + "so its file system must have locks, as local disks do.");
    }

    /// <summary>The exception for the system call that has just failed on this thread.</summary>
    public static IOException Failure(string call, string path)
    {
        var errno = Marshal.GetLastPInvokeError();
        return new IOException($"{call} of {path} failed: {Marshal.GetPInvokeErrorMessage(errno)} (errno {errno}).", errno);
    }

    /// <summary>Sets the permissions that new files and folders of this process never get (umask). Returns the previous ones.</summary>
    [LibraryImport("libc", EntryPoint = "umask")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    internal static partial uint SetFileModeMask(uint mask);

    [LibraryImport("libc", EntryPoint = "flock", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int FLock(SafeFileHandle handle, int operation);

    [LibraryImport("libc", EntryPoint = "fallocate", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int FAllocate(SafeFileHandle handle, int mode, long offset, long length);
}
