using static Flotilla.Cli.Doctor.Diagnosis;

namespace Flotilla.Cli.Doctor;

/// <summary>Checks that apply both to this machine's measurements and to those of a cluster's nodes.</summary>
internal static class CommonChecks
{
    /// <summary>How long before its expiry a certificate causes a warning. <c>status</c> and the alerts use the same threshold.</summary>
    public static readonly TimeSpan RenewAhead = TimeSpan.FromDays(14);

    private const int SlowSyncMs = 10;
    private const int BadSyncMs = 100;

    public static Diagnosis Sync(string where, TimeSpan mean)
    {
        const string Remedy = " Each write waits for a sync: stop other load on the disk, or move the data directory to an SSD.";
        var found = $"A sync {where} takes {mean.TotalMilliseconds:0.0#} ms on average.";
        return mean.TotalMilliseconds switch
        {
            > BadSyncMs => Bad("sync", found + Remedy),
            > SlowSyncMs => Warning("sync", found + Remedy),
            _ => Ok("sync", found),
        };
    }

    public static Diagnosis FreeSpace(string where, long free, long reserve)
    {
        var found = $"{Size(free)} are free {where}.";
        var remedy = $" Below {Size(reserve)} the node rejects writes: free up space, or give it a larger disk.";
        if (free < reserve)
        {
            return Bad("disk", found + remedy);
        }

        // The reserve includes a copy of the largest shard, so on a large disk a multiple of it would warn far too early.
        var recommended = reserve + (3 * Math.Min(reserve, 1L << 30));
        return free < recommended ? Warning("disk", $"{found}{remedy} Keep {Size(recommended)} free.") : Ok("disk", found);
    }

    public static string Size(long bytes) => bytes < 1 << 30 ? $"{bytes >> 20} MiB" : $"{bytes / (double)(1 << 30):0.0} GiB";

    public static string Span(TimeSpan time) => time switch
    {
        { TotalDays: >= 2 } => $"{time.TotalDays:0} days",
        { TotalHours: >= 2 } => $"{time.TotalHours:0} hours",
        _ => $"{time.TotalMinutes:0} min",
    };
}
