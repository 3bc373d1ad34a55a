using System.IO.Pipes;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Flotilla.Machines.Disk;

/// <summary>The file operations for which Windows needs more than the framework's calls.</summary>
public static partial class WindowsFiles
{
    /// <summary>Added to an error number of Windows, this gives the <see cref="Exception.HResult"/>.</summary>
    internal const int ErrorBase = unchecked((int)0x80070000);

    private const int RenameAttempts = 100;
    private const int RenamePauseMs = 10;

    /// <summary>Opens standard output so that a write fails if nobody reads it any more.</summary>
    public static Stream OpenStrictOutput()
    {
        const int standardOutput = -11;
        const int pipe = 3;
        var handle = GetStdHandle(standardOutput);
        return GetFileType(handle) == pipe
            ? new AnonymousPipeClientStream(PipeDirection.Out, new SafePipeHandle(handle, ownsHandle: false))
            : new FileStream(new SafeFileHandle(handle, ownsHandle: false), FileAccess.Write, bufferSize: 0);
    }

    /// <summary>Renames a file. Windows can't replace an open file, so this retries for a second, in case a virus scanner has it.</summary>
    internal static void Rename(string from, string to)
    {
        // The last attempt follows the loop, so that its exception reaches the caller.
        for (var attempt = 1; attempt < RenameAttempts; attempt++)
        {
            try
            {
                File.Move(from, to, overwrite: true);
                return;
            }
            catch (Exception e) when (e is UnauthorizedAccessException || e.HResult == LockedFile.HeldElsewhere)
            {
                Thread.Sleep(RenamePauseMs);
            }
        }

        File.Move(from, to, overwrite: true);
    }

    /// <summary>Makes a file's bytes durable. Returns false if the file system or device does not support syncs.</summary>
    /// <exception cref="IOException">The disk may lack any byte that was written since the last sync.</exception>
    internal static bool TrySync(SafeFileHandle file, string name)
    {
        const int invalidFunction = 1;
        const int notSupported = 50;
        if (FlushFileBuffers(file) != 0)
        {
            return true;
        }

        var error = Marshal.GetLastPInvokeError();
        if (error is invalidFunction or notSupported)
        {
            return false;
        }

        throw new IOException($"FlushFileBuffers of {name} failed: {Marshal.GetPInvokeErrorMessage(error)}", ErrorBase + error);
    }

    /// <summary>The space of a folder's disk. <see cref="DriveInfo"/> knows only drive letters, and no shares or volumes.</summary>
    internal static (long Free, long Total) SpaceOf(string folder) =>
        GetDiskFreeSpaceExW(Path.Join(folder, @".\"), out var free, out var total, 0) != 0
            ? (free, total)
            : throw new IOException($"The free space of {folder} is unknown: {Marshal.GetLastPInvokeErrorMessage()}");

    [LibraryImport("kernel32")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial nint GetStdHandle(int which);

    [LibraryImport("kernel32")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int GetFileType(nint handle);

    [LibraryImport("kernel32", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int FlushFileBuffers(SafeFileHandle file);

    [LibraryImport("kernel32", SetLastError = true, StringMarshalling = StringMarshalling.Utf16)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int GetDiskFreeSpaceExW(string folder, out long freeForCaller, out long total, nint free);
}
