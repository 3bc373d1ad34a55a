using System.Globalization;
using static Flotilla.Machines.Linux.CpuQuota;

namespace Flotilla.Machines.Linux;

/// <summary>Reads a process's limits, open files and listening ports from Linux's <c>/proc</c> and control groups.</summary>
/// <param name="id">The process id.</param>
/// <param name="root">The directory that contains <c>proc</c> and <c>sys</c>.</param>
public sealed class ProcessView(int id, string root = "/")
{
    /// <summary>The process id.</summary>
    public int Id => id;

    /// <summary>The process's limit on open files; null if unknown.</summary>
    public long? MaxOpenFiles =>
        (long?)Rows($"proc/{id}/limits").Min(static row => row is ["Max", "open", "files", var soft, ..] ? Positive(soft) : null);

    /// <summary>The memory of the machine, or the lowest limit of the process's control groups if that is less; null if unknown.</summary>
    public long? MemoryBytes
    {
        get
        {
            var groupLimits = Text(root, $"proc/{id}/cgroup").Split('\n').SelectMany(MemoryLimitsOf).Select(Positive);
            var machine = Rows("proc/meminfo").Select(static row => row is ["MemTotal:", var size, "kB"] ? Positive(size) * 1024 : null);
            return (long?)groupLimits.Append(MemoryHighBytes).Concat(machine).Min();
        }
    }

    /// <summary>
    /// The lowest <c>memory.high</c> of the process's control groups, which systemd sets for <c>MemoryHigh=</c>; null if there is none. The
    /// kernel throttles a process that takes more, and .NET does not read this limit.
    /// </summary>
    public long? MemoryHighBytes => (long?)Text(root, $"proc/{id}/cgroup").Split('\n')
        .SelectMany(line => line.Split(':', 3) is [_, "", var group] ? Upwards(root, "sys/fs/cgroup", group) : [])
        .Min(static folder => Positive(Text(folder, "memory.high")));

    /// <summary>
    /// The process's open files, with <c>socket:[INODE]</c> for each socket. Empty if it has exited, or is another user's.
    /// </summary>
    public IReadOnlyList<string> OpenFiles()
    {
        try
        {
            var folder = new DirectoryInfo(Path.Join(root, $"proc/{id}/fd"));
            return [.. folder.EnumerateFileSystemInfos().Select(static file => file.LinkTarget).OfType<string>()];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return [];
        }
    }

    /// <summary>The TCP ports on which some of its <see cref="OpenFiles"/> listen.</summary>
    public IReadOnlyList<int> PortsOf(IReadOnlyList<string> files) =>
    [
        // In these tables, state 0A means listening, and the second column ends with the port in four hexadecimal digits.
        .. Rows($"proc/{id}/net/tcp").Concat(Rows($"proc/{id}/net/tcp6"))
            .Where(row => row is [_, _, _, "0A", _, _, _, _, _, var inode, ..]
                && files.Contains($"socket:[{inode}]", StringComparer.Ordinal))
            .Select(static row => int.Parse(row[1].AsSpan()[^4..], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture)),
    ];

    // The limits of the group in one line of /proc/PID/cgroup ("ID:CONTROLLERS:GROUP"), and of the groups above it.
    private IEnumerable<string> MemoryLimitsOf(string line) => line.Split(':', 3) switch
    {
        [_, "", var group] => Upwards(root, "sys/fs/cgroup", group).Select(static folder => Text(folder, "memory.max")),
        [_, "memory", var group] =>
            Upwards(root, "sys/fs/cgroup/memory", group).Select(static folder => Text(folder, "memory.limit_in_bytes")),
        _ => [],
    };

    private IEnumerable<string[]> Rows(string file) =>
        Text(root, file).Split('\n').Select(static line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries));
}
