using System.Globalization;
using System.Security.Cryptography;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Linux;
using Flotilla.Storage;
using Flotilla.Storage.Identity;

namespace Flotilla.Cli.Doctor;

/// <summary>Measures a data directory. It leaves no file behind, and never takes the lock, which would keep a node from starting.</summary>
internal static class DiskProbe
{
    private const int MaxSyncs = 50;
    private const int PageBytes = 4096;

    private static readonly TimeSpan MaxSyncTime = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    public static async Task<DiskFacts> MeasureAsync(string dataDir, TimeProvider time, CancellationToken stop)
    {
        var fullPath = Path.GetFullPath(dataDir);
        var facts = new DiskFacts(fullPath);
        try
        {
            await Task.Run(Measure, stop).WaitAsync(Timeout, time, stop);
            return facts;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or TimeoutException)
        {
            return facts with { Failure = e };
        }

        // Stores each result at once, so that a failure keeps the earlier ones.
        void Measure()
        {
            var path = NearestExistingDirectory(fullPath);
            var disk = new FileDisk(path);
            var drive = new DriveInfo(path);
            facts = new DiskFacts(path) { FileSystem = drive.DriveFormat, FreeBytes = drive.AvailableFreeSpace };
            if (path == fullPath && IdentityFile.Exists(disk))
            {
                facts = facts with { Process = ProcessIn(disk) };
                facts = facts with { Owner = IdentityFile.Read(disk).Node.Value };
            }

            facts = facts with { Sync = MeanSync(disk, time) };
        }
    }

    private static string NearestExistingDirectory(string path)
    {
        if (Directory.Exists(path))
        {
            return path;
        }

        if (File.Exists(path))
        {
            throw new IOException($"{path} is not a directory");
        }

        return NearestExistingDirectory(Path.GetDirectoryName(path)!);
    }

    /// <summary>
    /// Finds the node that runs in a data directory. The ID in the pid file may have been reused, so the process must also have a lock file
    /// open. Only that file's name is compared, because links and mounts can change the rest of its path.
    /// </summary>
    private static RunningNode? ProcessIn(FileDisk disk)
    {
        var pidFile = disk.PathOf(DataDirectory.PidName);
        if (!File.Exists(pidFile) || !int.TryParse(File.ReadAllText(pidFile), CultureInfo.InvariantCulture, out var id))
        {
            return null;
        }

        var process = new ProcessView(id);
        var files = process.OpenFiles();
        return files.Any(static file => Path.GetFileName(file) == DataDirectory.LockName)
            ? new RunningNode(id, files.Count, process.PortsOf(files))
            : null;
    }

    private static TimeSpan MeanSync(FileDisk disk, TimeProvider time)
    {
        var name = $"doctor-{Guid.NewGuid():n}";
        using var file = disk.Open(name);
        disk.Delete(name); // The open file stays usable, and nothing is left behind if this process is killed.
        Sync(); // The first write allocates the page, so it is not measured.
        var began = time.GetTimestamp();
        var count = 0;
        do
        {
            Sync();
            count++;
        }
        while (count < MaxSyncs && time.GetElapsedTime(began) < MaxSyncTime);
        return time.GetElapsedTime(began) / count;

        void Sync()
        {
            file.Write(0, RandomNumberGenerator.GetBytes(PageBytes));
            file.Sync();
        }
    }
}
