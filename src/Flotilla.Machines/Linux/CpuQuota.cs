using System.Globalization;

namespace Flotilla.Machines.Linux;

/// <summary>
/// Reads how many cores the control groups of this process allow. <see cref="Environment.ProcessorCount"/> rounds that up, so a container
/// with half a core would never seem busy.
/// </summary>
internal static class CpuQuota
{
    /// <summary>The lowest quota of the process's group and the groups above it, in cores; null if there is none.</summary>
    /// <param name="root">The directory that contains <c>proc</c> and <c>sys</c>.</param>
    public static double? Read(string root)
    {
        var groupLines = ReadText(root, "proc/self/cgroup").Split('\n');
        var quotas = groupLines.SelectMany(line => QuotasOf(root, line));
        return quotas.Min(CoresOf);
    }

    /// <summary>The folders of a control group and its ancestors. A container may see only the top folder, as its own group.</summary>
    internal static IEnumerable<string> GroupAndAncestors(string root, string mount, string group)
    {
        var names = group.Split('/', StringSplitOptions.RemoveEmptyEntries);
        return Enumerable.Range(0, names.Length + 1).Select(depth => Path.Join([root, mount, .. names[..depth]]));
    }

    /// <summary>The texts "QUOTA PERIOD" of the group in one line of <c>/proc/self/cgroup</c>, and of the groups above it.</summary>
    private static IEnumerable<string> QuotasOf(string root, string line) => line.Split(':', 3) switch
    {
        // A line is "ID:CONTROLLERS:GROUP". Version 2 has one line without controllers, and version 1 a line for each controller.
        [_, "", var group] => GroupAndAncestors(root, "sys/fs/cgroup", group).Select(static folder => ReadText(folder, "cpu.max")),
        [_, var controllers, var group] when controllers.Split(',').Contains("cpu") =>
            GroupAndAncestors(root, "sys/fs/cgroup/cpu", group)
                .Select(static folder => $"{ReadText(folder, "cpu.cfs_quota_us")} {ReadText(folder, "cpu.cfs_period_us")}"),
        _ => [],
    };

    /// <summary>Divides the quota by its period. Without a limit the quota is <c>max</c> or -1.</summary>
    private static double? CoresOf(string text)
    {
        if (text.Split(' ') is not [var quota, var period])
        {
            return null;
        }

        return ParsePositive(quota) / ParsePositive(period); // Null if either is not a positive number.
    }

    /// <summary>Parses a positive integer; null for any other text.</summary>
    internal static double? ParsePositive(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number > 0 ? number : null;

    /// <summary>The trimmed content of a file; empty if the file is missing or unreadable.</summary>
    internal static string ReadText(string folder, string file)
    {
        try
        {
            var path = Path.Join(folder, file);
            return File.Exists(path) ? File.ReadAllText(path).Trim() : "";
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return "";
        }
    }
}
