namespace Flotilla.Bench.Parts;

/// <summary>Measures the whole process, with its garbage collector.</summary>
internal static class Measure
{
    /// <summary>The bytes of all live objects.</summary>
    public static long HeapBytes() => GC.GetTotalMemory(forceFullCollection: true);

    /// <summary>The CPU time of some work. Other load on the machine hardly changes it.</summary>
    public static TimeSpan Cpu(Action work)
    {
        GC.Collect();
        var began = Environment.CpuUsage.TotalTime;
        work();
        return Environment.CpuUsage.TotalTime - began;
    }
}
