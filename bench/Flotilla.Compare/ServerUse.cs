using System.Globalization;

namespace Flotilla.Compare;

/// <summary>
/// The processor time and context switches of a system's processes, from <c>/proc</c>. Context switches of ended threads are not
/// included.
/// </summary>
internal readonly record struct ServerUse(double CpuMicroseconds, IReadOnlyDictionary<string, long> SwitchesOfThreads)
{
    private const int MicrosecondsPerTick = 10_000;

    public static ServerUse Of(IReadOnlyCollection<int> pids) =>
        new(pids.Sum(Cpu), pids.SelectMany(Switches).ToDictionary(StringComparer.Ordinal));

    /// <summary>The context switches of the present threads since an earlier look.</summary>
    public long SwitchesSince(ServerUse before) =>
        SwitchesOfThreads.Sum(thread => thread.Value - before.SwitchesOfThreads.GetValueOrDefault(thread.Key));

    /// <summary>User and system time. Includes ended child processes, because Redis forks to rewrite its log.</summary>
    private static double Cpu(int pid)
    {
        var stat = File.ReadAllText($"/proc/{pid}/stat");
        var fields = stat[(stat.LastIndexOf(')') + 2)..].Split(' ');
        return fields[11..15].Sum(ticks => long.Parse(ticks, CultureInfo.InvariantCulture)) * (double)MicrosecondsPerTick;
    }

    private static Dictionary<string, long> Switches(int pid)
    {
        var threads = new Dictionary<string, long>(StringComparer.Ordinal);
        foreach (var thread in Directory.EnumerateDirectories($"/proc/{pid}/task"))
        {
            try
            {
                threads[thread] = File.ReadLines($"{thread}/status")
                    .Where(line => line.Contains("voluntary_ctxt_switches:", StringComparison.Ordinal))
                    .Sum(line => long.Parse(line[(line.IndexOf(':') + 1)..], CultureInfo.InvariantCulture));
            }
            catch (IOException)
            {
                // The thread has ended since the directory was listed.
            }
        }

        return threads;
    }
}
