namespace Flotilla.Machines.Disk;

/// <summary>A file that only one process can open at a time.</summary>
/// <remarks>
/// The framework's own locks are enough only on Windows. Elsewhere they do nothing on a file system without locks, or if
/// <c>DOTNET_SYSTEM_IO_DISABLEFILELOCKING</c> is set.
/// </remarks>
public static class LockedFile
{
    private const int WouldBlockOfLinux = 11;
    private const int WouldBlockOfMacOS = 35;
    private const int SharingViolation = WindowsFiles.ErrorBase + 32;

    /// <summary>The <see cref="Exception.HResult"/> of opening a file that another handle has locked.</summary>
    public static int HeldElsewhere => OperatingSystem.IsWindows() ? SharingViolation : WouldBlock;

    private static int WouldBlock => OperatingSystem.IsLinux() ? WouldBlockOfLinux : WouldBlockOfMacOS;

    /// <summary>
    /// Opens a file for reading and writing, or creates it, and locks it (<c>flock</c>). The lock belongs to the open file, so it
    /// ends with the process in any case. Null if another process has the lock. Thread-safe.
    /// </summary>
    /// <param name="path">The file.</param>
    /// <param name="bufferBytes">The buffer of the stream, in bytes; 0 for none.</param>
    /// <exception cref="IOException">The file can't be opened, or its file system can't lock it.</exception>
    /// <exception cref="UnauthorizedAccessException">The process may not write the file.</exception>
    public static FileStream? TryOpen(string path, int bufferBytes)
    {
        FileStream file;
        try
        {
            file = new FileStream(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, bufferBytes);
        }
        catch (IOException e) when (e.HResult == HeldElsewhere)
        {
            return null;
        }

        try
        {
            // On Windows, opening the file with FileShare.None has already locked it.
            var isLocked = OperatingSystem.IsWindows() || NativeMethods.TryLock(file.SafeFileHandle, path);
            if (isLocked)
            {
                return file;
            }
        }
        catch
        {
            file.Dispose();
            throw;
        }

        file.Dispose();
        return null;
    }

    /// <summary>
    /// Whether a path still refers to the file that this process has opened and locked. False if that file was deleted, even if another one
    /// has its name.
    /// </summary>
    /// <exception cref="IOException">The file can't be opened.</exception>
    /// <exception cref="UnauthorizedAccessException">The process has no permission to open the file.</exception>
    public static bool IsInPlace(string path)
    {
        try
        {
            // Open the path a second time. If it is still the locked file, our own lock makes the open or the second lock fail.
            using var probe = File.OpenHandle(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);
            if (OperatingSystem.IsWindows())
            {
                return false; // On Windows, the lock would have made the open fail.
            }

            return !NativeMethods.TryLock(probe, path);
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return false;
        }
        catch (IOException e) when (e.HResult == HeldElsewhere)
        {
            return true;
        }
    }
}
