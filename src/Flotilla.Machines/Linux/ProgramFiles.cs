using System.Globalization;
using static Flotilla.Machines.Linux.CpuQuota;

namespace Flotilla.Machines.Linux;

/// <summary>Keeps the program's files in the kernel's page cache, by rereading them whenever much data has passed through it.</summary>
/// <remarks>
/// Otherwise the data files evict code that rarely runs from the page cache. An event loop or the garbage collector that then needs this
/// code waits for a busy disk, page by page. Locking the pages in memory would need a privilege, and unused pages would then count as the
/// process's memory.
/// </remarks>
/// <param name="bytesPerReading">The files are read again after the process has read and written this much on disks.</param>
/// <param name="root">The directory that contains <c>proc</c>.</param>
internal sealed class ProgramFiles(long bytesPerReading, string root = "/")
{
    private const int PauseMs = 2000;

    /// <summary>The number of fields in a line of <c>/proc/self/maps</c>. The last one is the path.</summary>
    private const int FieldsOfMapping = 6;

    private readonly byte[] _buffer = new byte[64 << 10];
    private long _diskBytesAtLastReading;

    /// <summary>Starts rereading the files, for the lifetime of the process. Does nothing on systems other than Linux.</summary>
    public void Keep()
    {
        if (OperatingSystem.IsLinux())
        {
            new Thread(ReadPeriodically) { Name = "program-files", IsBackground = true }.Start();
        }
    }

    /// <summary>Reads the files if that is due. Returns the bytes that it has read.</summary>
    public long ReadIfDue()
    {
        var diskBytes = DiskBytes();
        if (diskBytes - _diskBytesAtLastReading < bytesPerReading)
        {
            return 0;
        }

        _diskBytesAtLastReading = diskBytes;
        return MappedFiles().Sum(ReadWholeFile);
    }

    private void ReadPeriodically()
    {
        while (true)
        {
            Thread.Sleep(PauseMs);
            try
            {
                _ = ReadIfDue();
            }
            catch (Exception)
            {
                // A skipped read costs only latency, and must not crash the node.
            }
        }
    }

    // The bytes that this process has read from and written to disks since it started.
    private long DiskBytes() => ReadText(root, "proc/self/io").Split('\n')
        .Select(static line => line.Split(' '))
        .Sum(static row => row is ["read_bytes:" or "write_bytes:", var bytes] ? long.Parse(bytes, CultureInfo.InvariantCulture) : 0);

    // The files that are mapped read-only. A line has the address, permissions, offset, device, inode and path.
    private IEnumerable<string> MappedFiles() => ReadText(root, "proc/self/maps").Split('\n')
        .Select(static line => line.Split(' ', FieldsOfMapping, StringSplitOptions.RemoveEmptyEntries))
        .Where(static row => row is [_, var permissions, _, _, _, var path] && IsReadOnly(permissions) && path.StartsWith('/'))
        .Select(static row => row[^1])
        .Distinct(StringComparer.Ordinal);

    private static bool IsReadOnly(string permissions) => permissions is ['r', '-', ..];

    private long ReadWholeFile(string path)
    {
        var offset = 0L;
        try
        {
            using var file = File.OpenHandle(path, share: FileShare.ReadWrite | FileShare.Delete);
            var length = RandomAccess.GetLength(file);
            while (offset < length)
            {
                var count = RandomAccess.Read(file, _buffer, offset);
                if (count == 0)
                {
                    break;
                }

                offset += count;
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or NotSupportedException)
        {
            // An upgrade may have replaced the file. The others are still read.
        }

        return offset;
    }
}
