using System.Runtime.InteropServices;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Makes exceptions of RocksDB's errors, which its C interface gives only as texts.</summary>
internal static class RocksErrors
{
    // Error numbers (errno) of Linux.
    private const int NotPermitted = 1;
    private const int NoSuchFile = 2;
    private const int NotImplemented = 38;
    private const int LastErrno = 133;

    /// <summary>Throws if a call has set an error, and frees it.</summary>
    public static void Check(nint error, string folder)
    {
        if (Take(error, folder) is { } failure)
        {
            throw failure;
        }
    }

    /// <summary>Returns the error that a call has set, or null, and frees it.</summary>
    public static IOException? Take(nint error, string folder)
    {
        if (error == 0)
        {
            return null;
        }

        var text = Marshal.PtrToStringUTF8(error)!;
        Rocks.Free(error);

        // A system error takes precedence, because on startup RocksDB also reports "Corruption" for a file that it may not open.
        var errno = OperatingSystem.IsWindows() ? WindowsErrorIn(text) : SystemErrorIn(text);
        var isCorruption = errno == 0 && text.StartsWith("Corruption", StringComparison.Ordinal);
        return isCorruption || errno == NoSuchFile
            ? Damaged(folder, text)
            : new IOException($"The records in {folder} can't be used: {text}.", errno);
    }

    public static bool IsOfManifest(IOException failure) => failure.Message.Contains("/MANIFEST-", StringComparison.Ordinal);

    /// <summary>
    /// Whether an ingestion failed because the file system has no hard links, as FAT and the shared folders of virtual machines report it.
    /// RocksDB itself falls back to a copy only for <c>EXDEV</c> and <c>ENOTSUP</c>.
    /// </summary>
    public static bool IsLackOfHardLinks(IOException failure) =>
        (failure.HResult is NotPermitted or NotImplemented) && failure.Message.Contains("while link file", StringComparison.Ordinal);

    public static DamagedRecordsException Damaged(string folder, string what) =>
        new($"The records in {folder} are damaged: {what.TrimEnd('.')}.");

    /// <summary>Finds an error number by searching the text for the system's message of each number. Returns 0 for none.</summary>
    private static int SystemErrorIn(string text) => Enumerable.Range(1, LastErrno)
        .FirstOrDefault(errno => text.Contains($": {Marshal.GetPInvokeErrorMessage(errno)}", StringComparison.Ordinal));

    // The error number for a text from Windows; 0 for none. RocksDB reports two errors in English, whatever the language of Windows is.
    private static int WindowsErrorIn(string text)
    {
        if (text.Contains(": No space left on device", StringComparison.Ordinal))
        {
            return NoSpace.DiskFull;
        }

        if (text.Contains(": No such file or directory", StringComparison.Ordinal))
        {
            return NoSuchFile;
        }

        var number = SystemErrorIn(text);
        return number == 0 ? 0 : WindowsFiles.ErrorBase + number;
    }
}
