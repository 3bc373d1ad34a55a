using System.Globalization;

namespace Flotilla.Machines.Linux;

/// <summary>Reads the CPU usage of the whole machine, across all of its processes.</summary>
internal static class CpuUse
{
    /// <summary>The busy and total ticks of all CPUs since boot. Both are 0 on systems other than Linux.</summary>
    /// <param name="root">The directory that contains <c>proc</c>.</param>
    public static (long Busy, long All) Read(string root)
    {
        var text = CpuQuota.ReadText(root, "proc/stat");
        // The first line is the word "cpu", followed by the ticks that all CPUs together have spent in each state.
        var words = text.Split('\n', 2)[0].Split(' ', StringSplitOptions.RemoveEmptyEntries);
        long[] ticks = [.. words.Skip(1).Select(static word => long.TryParse(word, CultureInfo.InvariantCulture, out var n) ? n : 0)];
        if (ticks is not [var user, var nice, var system, var idle, var diskWait, var irq, var softIrq, var stolen, ..])
        {
            return default;
        }

        // Steal time counts as busy, because it was not available to this machine either.
        var busy = user + nice + system + irq + softIrq + stolen;
        return (busy, busy + idle + diskWait);
    }
}
