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
    public static double? Read(string root) =>
        Text(root, "proc/self/cgroup").Split('\n').SelectMany(line => QuotasOf(root, line)).Min(Cores);

    /// <summary>The folders of a group and of all above it. A container may see only the top one, which is then its own group.</summary>
    internal static IEnumerable<string> Upwards(string root, string mount, string group)
    {
        var names = group.Split('/', StringSplitOptions.RemoveEmptyEntries);
        return Enumerable.Range(0, names.Length + 1).Select(depth => Path.Join([root, mount, .. names[..depth]]));
    }

    /// <summary>The texts "QUOTA PERIOD" of the group in one line of <c>/proc/self/cgroup</c>, and of the groups above it.</summary>
    private static IEnumerable<string> QuotasOf(string root, string line) => line.Split(':', 3) switch
    {
        // A line is "ID:CONTROLLERS:GROUP". Version 2 has one line without controllers, and version 1 a line for each controller.
        [_, "", var group] => Upwards(root, "sys/fs/cgroup", group).Select(static folder => Text(folder, "cpu.max")),
        [_, var controllers, var group] when controllers.Split(',').Contains("cpu") => Upwards(root, "sys/fs/cgroup/cpu", group)
            .Select(static folder => $"{Text(folder, "cpu.cfs_quota_us")} {Text(folder, "cpu.cfs_period_us")}"),
        _ => [],
    };

    /// <summary>Divides the quota by its period. Without a limit the quota is <c>max</c> or -1.</summary>
    private static double? Cores(string text)
    {
        if (text.Split(' ') is not [var quota, var period])
        {
            return null;
        }

        return Positive(quota) / Positive(period); // Null if either is not a positive number.
    }

    /// <summary>Parses a positive integer; null for any other text.</summary>
    internal static double? Positive(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number > 0 ? number : null;

    /// <summary>The trimmed content of a file; empty if the file is missing or unreadable.</summary>
    internal static string Text(string folder, string file)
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
