using System.Globalization;

namespace Flotilla.Machines.Linux;

/// <summary>Reads how busy the processors of the whole machine have been, with all of its processes.</summary>
internal static class CpuUse
{
    /// <summary>The ticks of all processors since the boot. Both are 0 on other systems.</summary>
    /// <param name="root">The directory that contains <c>proc</c>.</param>
    public static (long Busy, long All) Read(string root)
    {
        var text = CpuQuota.Text(root, "proc/stat");
        var words = text.Split('\n', 2)[0].Split(' ', StringSplitOptions.RemoveEmptyEntries);
        long[] ticks = [.. words.Skip(1).Select(static word => long.TryParse(word, CultureInfo.InvariantCulture, out var n) ? n : 0)];
        if (ticks is not [var user, var nice, var system, var idle, var diskWait, var irq, var softIrq, var stolen, ..])
        {
            return default;
        }

        // What a hypervisor has given to other machines was not available either.
        var busy = user + nice + system + irq + softIrq + stolen;
        return (busy, busy + idle + diskWait);
    }
}
