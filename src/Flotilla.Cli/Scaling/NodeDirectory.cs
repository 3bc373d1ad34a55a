using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;

namespace Flotilla.Cli.Scaling;

/// <summary>The data directory of a node on this machine.</summary>
internal static class NodeDirectory
{
    /// <summary>The process that uses the directory; null if none runs.</summary>
    /// <param name="directory">The data directory.</param>
    /// <param name="argument">Text that the process's command line must contain on Linux, because a process ID may have been
    /// reused.</param>
    public static int? PidIn(string directory, string argument)
    {
        try
        {
            var path = Path.Combine(directory, "pid");
            if (!int.TryParse(File.ReadAllText(path).Trim(), NumberStyles.None, CultureInfo.InvariantCulture, out var pid))
            {
                return null;
            }

            var isNode = OperatingSystem.IsLinux()
                ? File.ReadAllText($"/proc/{pid}/cmdline").Contains(argument, StringComparison.Ordinal)
                : MayHaveWritten(pid, path);
            return isNode ? pid : null;
        }
        catch (IOException)
        {
            return null;
        }
    }

    /// <summary>Whether a process was stopped by a signal, and has not been continued. Only Linux reports that.</summary>
    public static bool IsPaused(int pid)
    {
        try
        {
            // The state follows the program's name, which is in parentheses. T means stopped.
            var stat = File.ReadAllText($"/proc/{pid}/stat");
            return stat.AsSpan(stat.LastIndexOf(')') + 1).StartsWith(" T");
        }
        catch (IOException)
        {
            return false; // The process has exited.
        }
    }

    /// <summary>
    /// Renames an existing data directory to <c>DIRECTORY.old</c>, so that a new node starts with an empty one. This replaces any earlier
    /// <c>DIRECTORY.old</c>.
    /// <para>The directory may be left over from a node that was removed from the cluster. Shards remember the ID of such a directory, and
    /// place no replicas on a node that returns with it.</para>
    /// </summary>
    public static void SetAside(string directory)
    {
        if (!Directory.Exists(directory))
        {
            return;
        }

        var old = directory + ".old";
        if (Directory.Exists(old))
        {
            Directory.Delete(old, recursive: true);
        }

        Directory.Move(directory, old);
    }

    // A process that has reused the ID of an exited node must have started after that node wrote the file.
    private static bool MayHaveWritten(int pid, string path)
    {
        try
        {
            using var process = Process.GetProcessById(pid);
            return process is { HasExited: false, ProcessName: "flotilla" or "dotnet" }
                && process.StartTime.ToUniversalTime() <= File.GetLastWriteTimeUtc(path);
        }
        catch (Exception gone) when (gone is ArgumentException or InvalidOperationException or Win32Exception)
        {
            return false;
        }
    }
}
