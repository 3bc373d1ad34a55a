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
    public long? MaxOpenFiles => (long?)Rows($"proc/{id}/limits")
        .Min(static row => row is ["Max", "open", "files", var softLimit, ..] ? ParsePositive(softLimit) : null);

    /// <summary>The memory of the machine, or the lowest limit of the process's control groups if that is less; null if unknown.</summary>
    public long? MemoryBytes
    {
        get
        {
            var groupLimits = GroupLines().SelectMany(MemoryLimitsOf).Select(ParsePositive);
            var machineBytes = Rows("proc/meminfo")
                .Select(static row => row is ["MemTotal:", var kilobytes, "kB"] ? ParsePositive(kilobytes) * 1024 : null);
            return (long?)groupLimits.Append(MemoryHighBytes).Concat(machineBytes).Min(); // Min skips the nulls.
        }
    }

    /// <summary>
    /// The lowest <c>memory.high</c> of the process's control groups, which systemd sets for <c>MemoryHigh=</c>; null if there is none. The
    /// kernel throttles a process that takes more, and .NET does not read this limit.
    /// </summary>
    public long? MemoryHighBytes =>
        (long?)GroupLines().SelectMany(Version2FoldersOf).Min(static folder => ParsePositive(ReadText(folder, "memory.high")));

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

    /// <summary>The TCP ports on which the process listens.</summary>
    /// <param name="files">The result of <see cref="OpenFiles"/>, which tells the sockets of this process from those of others.</param>
    public IReadOnlyList<int> PortsOf(IReadOnlyList<string> files)
    {
        const string listening = "0A";
        const int portHexDigits = 4;
        var ports = new List<int>();
        foreach (var row in Rows($"proc/{id}/net/tcp").Concat(Rows($"proc/{id}/net/tcp6")))
        {
            if (row is [_, var localAddress, _, listening, _, _, _, _, _, var inode, ..]
                && files.Contains($"socket:[{inode}]", StringComparer.Ordinal))
            {
                ports.Add(int.Parse(localAddress.AsSpan()[^portHexDigits..], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture));
            }
        }

        return ports;
    }

    // The process's control groups. A line is "ID:CONTROLLERS:GROUP". In version 2 of control groups, CONTROLLERS is empty.
    private string[] GroupLines() => ReadText(root, $"proc/{id}/cgroup").Split('\n');

    // The folders of the group in this line and of its ancestors; none if the line is of version 1.
    private IEnumerable<string> Version2FoldersOf(string line) =>
        line.Split(':', 3) is [_, "", var group] ? GroupAndAncestors(root, "sys/fs/cgroup", group) : [];

    // The memory limits of the group in this line and of its ancestors, as texts.
    private IEnumerable<string> MemoryLimitsOf(string line) => line.Split(':', 3) switch
    {
        [_, "", var group] => GroupAndAncestors(root, "sys/fs/cgroup", group).Select(static folder => ReadText(folder, "memory.max")),
        [_, "memory", var group] =>
            GroupAndAncestors(root, "sys/fs/cgroup/memory", group).Select(static folder => ReadText(folder, "memory.limit_in_bytes")),
        _ => [],
    };

    // The lines of a file, each split into its words.
    private IEnumerable<string[]> Rows(string file) =>
        ReadText(root, file).Split('\n').Select(static line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries));
}
