namespace Flotilla.LongRun.Cluster;

/// <summary>The time of day of one node. It is set through libfaketime, and the monotonic clock stays as it is.</summary>
/// <param name="file">The file from which libfaketime reads the offset once a second.</param>
internal sealed class Clock(string file)
{
    /// <summary>The variables with which the node must start.</summary>
    public string[] Environment =>
    [
        "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1", $"FAKETIME_TIMESTAMP_FILE={file}", "FAKETIME_CACHE_DURATION=1",
        "FAKETIME_DONT_FAKE_MONOTONIC=1", "FAKETIME_FORCE_MONOTONIC_FIX=0", "NO_FAKE_STAT=1",
    ];

    /// <summary>Sets the clock ahead of the real time, or behind it.</summary>
    public async Task SetAsync(TimeSpan offset)
    {
        // The node must never read half a file.
        await File.WriteAllTextAsync($"{file}.new", $"{offset.TotalSeconds:+0;-0}");
        File.Move($"{file}.new", file, overwrite: true);
    }
}
