using Flotilla.LongRun.Cluster;

namespace Flotilla.LongRun.Report;

/// <summary>Reads the memory and the disk of each node every two seconds, and holds them to their limits.</summary>
internal sealed class Gauges(Fleet fleet, Journal journal, Node spared)
{
    public Task RunAsync(CancellationToken end) => journal.WatchAsync(RepeatAsync(end));

    private async Task RepeatAsync(CancellationToken end)
    {
        using var admin = fleet.AdminOf(spared);
        using var ticks = new PeriodicTimer(TimeSpan.FromSeconds(2));
        while (!end.IsCancellationRequested)
        {
            var data = (await admin.Client.RaftStatusAsync(CancellationToken.None)).Document?.Memory?.Used;
            var diskBytes = new DirectoryInfo(fleet.Backups).EnumerateFiles().Sum(static file => file.Exists ? file.Length : 0);
            foreach (var node in fleet.Members)
            {
                var reading = new Reading(journal.Elapsed, node.Id, node.ResidentBytes, node == spared ? data : null, node.Disk.UsedBytes);
                journal.Readings.Enqueue(reading);
                diskBytes += reading.Disk;
                Claim.That((reading.Resident ?? 0) >> 20 <= Plan.NodeMemoryMiB, $"{node.Id} takes {reading.Resident >> 20} MiB of memory");
            }

            journal.PeakDiskBytes = Math.Max(journal.PeakDiskBytes, diskBytes);
            Claim.That(diskBytes <= Plan.MaxDiskBytes, $"nodes and backups take {diskBytes:N0} bytes");
            await ticks.WaitForNextTickAsync(CancellationToken.None);
        }
    }
}
