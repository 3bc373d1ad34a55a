using System.Runtime.InteropServices;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Makes exceptions of RocksDB's errors, which its C interface gives only as texts.</summary>
internal static class RocksErrors
{
    private const int NoSuchFile = 2;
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

        // The kernel's reason counts first, since RocksDB also calls it corruption if it may not open a file at a start.
        var errno = Enumerable.Range(1, LastErrno)
            .FirstOrDefault(errno => text.Contains($": {Marshal.GetPInvokeErrorMessage(errno)}", StringComparison.Ordinal));
        return (errno == 0 && text.StartsWith("Corruption", StringComparison.Ordinal)) || errno == NoSuchFile
            ? Damaged(folder, text)
            : new IOException($"The records in {folder} can't be used: {text}.", errno);
    }

    public static bool IsOfManifest(IOException failure) => failure.Message.Contains("/MANIFEST-", StringComparison.Ordinal);

    public static DamagedRecordsException Damaged(string folder, string what) =>
        new($"The records in {folder} are damaged: {what.TrimEnd('.')}.");
}
