using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Flotilla.Machines.Disk;

/// <summary>
/// Syncs files and directories, and checks the result. .NET's <c>FlushToDisk</c> and <c>Flush(true)</c> return normally when
/// <c>fsync</c> fails, so a damaged file would count as durable. The analyzer bans them (hazard 104). Thread-safe.
/// </summary>
/// <remarks>
/// After a failed sync, the kernel may drop the unwritten bytes, still serve them from its cache, and report success for the next sync
/// (hazard 9). So a caller must neither sync that file again nor trust what it reads from it.
/// </remarks>
public static partial class FileSync
{
    // These error numbers are the same on Linux and macOS.
    private const int Interrupted = 4;
    private const int PermissionDenied = 13;
    private const int InvalidArgument = 22;

    /// <summary>
    /// Makes a finished file durable. It also reports the errors that network and FUSE file systems keep until the file is closed. The
    /// file stays open, and keeps its lock.
    /// </summary>
    /// <param name="file">The file.</param>
    /// <param name="name">What error messages call the file.</param>
    /// <returns>False if the file system or device does not support syncs.</returns>
    /// <exception cref="IOException">The disk may lack any part of the file.</exception>
    public static bool Finish(FileStream file, string name)
    {
        ArgumentNullException.ThrowIfNull(file);
        file.Flush();
        var isSynced = TrySync(file.SafeFileHandle, name);

        // .NET ignores the result of close, so its errors would be lost. Closing a duplicate of the descriptor makes the file system
        // report the same errors, and leaves the file open.
        if (!OperatingSystem.IsWindows())
        {
            var duplicate = Duplicate(file.SafeFileHandle);
            var isClosed = duplicate >= 0 && Libc.Close(duplicate) == 0;
            if (!isClosed)
            {
                throw NativeMethods.Failure("close", name);
            }
        }

        return isSynced;
    }

    /// <summary>Makes the names in a directory durable.</summary>
    /// <returns>False if that is not possible: on Windows, on some network file systems, or without permission to read it.</returns>
    /// <exception cref="IOException">A loss of power may undo recent changes of names.</exception>
    public static bool TrySyncDirectory(string path)
    {
        if (OperatingSystem.IsWindows())
        {
            return false;
        }

        var readOnlyCloseOnExec = OperatingSystem.IsLinux() ? 0x80000 : 0x1000000; // O_RDONLY | O_CLOEXEC
        using var directory = new SafeFileHandle(Open(path, readOnlyCloseOnExec), ownsHandle: true);
        if (directory.IsInvalid)
        {
            if (Marshal.GetLastPInvokeError() == PermissionDenied)
            {
                return false;
            }

            throw NativeMethods.Failure("open", path);
        }

        return TryCall(OperatingSystem.IsLinux() ? Libc.FSync : FullSync, directory, "fsync", path);
    }

    /// <summary>Creates a directory and its missing parents, and makes their names durable. Does nothing if it exists.</summary>
    /// <exception cref="IOException">The directory can't be created, or a sync has failed.</exception>
    /// <exception cref="UnauthorizedAccessException">The process may not create the directory.</exception>
    public static void CreateDirectory(string path)
    {
        path = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        if (Directory.Exists(path) || Path.GetDirectoryName(path) is not { } parent)
        {
            return;
        }

        CreateDirectory(parent);
        Directory.CreateDirectory(path);
        try
        {
            _ = TrySyncDirectory(parent);
        }
        catch (IOException)
        {
            Directory.Delete(path); // Otherwise the next attempt would find the directory, and take it for durable.
            throw;
        }
    }

    /// <summary>Makes a file's bytes durable. Returns false if the file system does not support syncs.</summary>
    /// <exception cref="IOException">The disk may lack any byte that was written since the last sync.</exception>
    internal static bool TrySync(SafeFileHandle file, string name)
    {
        if (OperatingSystem.IsWindows())
        {
            return WindowsFiles.TrySync(file, name);
        }

        // Unlike fsync, fdatasync does not write the file's times.
        return OperatingSystem.IsLinux()
            ? TryCall(Libc.FDataSync, file, "fdatasync", name)
            : TryCall(FullSync, file, "fsync", name);
    }

    // Calls a sync function, and repeats it if a signal interrupts it. Returns false if the file system does not support syncs.
    private static bool TryCall(Func<SafeFileHandle, int> sync, SafeFileHandle file, string call, string name)
    {
        while (sync(file) != 0)
        {
            var error = Marshal.GetLastPInvokeError();
            if (IsUnsupported(error))
            {
                return false;
            }

            if (error != Interrupted)
            {
                throw NativeMethods.Failure(call, name);
            }
        }

        return true;
    }

    // EROFS is not among these errors: ext4 returns it after a disk error has made the file system read-only.
    private static bool IsUnsupported(int error)
    {
        const int notImplementedOfLinux = 38;
        const int notSupportedOfLinux = 95;
        const int wrongDeviceOfMacOS = 19;
        const int noSuchControlOfMacOS = 25;
        const int notSupportedOfMacOS = 45;
        return OperatingSystem.IsLinux()
            ? error is InvalidArgument or notImplementedOfLinux or notSupportedOfLinux
            : error is InvalidArgument or wrongDeviceOfMacOS or noSuchControlOfMacOS or notSupportedOfMacOS;
    }

    // On macOS, only F_FULLFSYNC empties the drive's own cache. Some network file systems lack it, and get a plain fsync.
    private static int FullSync(SafeFileHandle file)
    {
        const int fullFSync = 51;
        var result = FileControl(file, fullFSync);
        return result != 0 && IsUnsupported(Marshal.GetLastPInvokeError()) ? Libc.FSync(file) : result;
    }

    [LibraryImport("libc", EntryPoint = "fcntl", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int FileControl(SafeFileHandle file, int command);

    [LibraryImport("libc", EntryPoint = "dup", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Duplicate(SafeFileHandle file);

    [LibraryImport("libc", EntryPoint = "open", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Open(string path, int flags);

    /// <summary>
    /// Calls that are looked up in the whole process, as a C program's are. An import from libc would bypass the libraries in
    /// <c>LD_PRELOAD</c>, which trace syncs, inject faults, or provide a file system.
    /// </summary>
    private static class Libc
    {
        private static readonly nint FSyncAddress = Find("fsync");
        private static readonly nint FDataSyncAddress = OperatingSystem.IsLinux() ? Find("fdatasync") : 0;
        private static readonly nint CloseAddress = Find("close");

        public static int FSync(SafeFileHandle file) => Call(FSyncAddress, file);

        public static int FDataSync(SafeFileHandle file) => Call(FDataSyncAddress, file);

        public static int Close(int descriptor) => Call(CloseAddress, descriptor);

        private static nint Find(string name) => NativeLibrary.GetExport(NativeLibrary.GetMainProgramHandle(), name);

        private static int Call(nint function, SafeFileHandle file)
        {
            var isHeld = false;
            try
            {
                file.DangerousAddRef(ref isHeld);
                return Call(function, (int)file.DangerousGetHandle());
            }
            finally
            {
                if (isHeld)
                {
                    file.DangerousRelease();
                }
            }
        }

        private static unsafe int Call(nint function, int descriptor)
        {
            // The runtime binds GetLastSystemError at its first call, which may change errno. This dummy call gets that done before the
            // system call, so that the errno read below is really that of the system call.
            _ = Marshal.GetLastSystemError();
            var result = ((delegate* unmanaged<int, int>)function)(descriptor);
            Marshal.SetLastPInvokeError(Marshal.GetLastSystemError());
            return result;
        }
    }
}
