using Flotilla.LongRun.Cluster;

namespace Flotilla.LongRun.Report;

/// <summary>Reads the memory and the disk of each node every two seconds, and holds them to their limits.</summary>
internal sealed class Gauges(Fleet fleet, Journal journal, Node spared)
{
    public Task RunAsync(CancellationToken end) => journal.WatchAsync(RepeatAsync(end));

    private static Reading WithParts(Reading reading, Dictionary<string, long?> metrics) => reading with
    {
        Data = metrics.GetValueOrDefault("flotilla_memory_used_bytes"),
        Program = metrics.GetValueOrDefault("flotilla_memory_account_bytes{account=\"program\"}"),
    };

    private async Task RepeatAsync(CancellationToken end)
    {
        using var scraper = new Scraper(fleet);
        using var ticks = new PeriodicTimer(TimeSpan.FromSeconds(2));
        while (!end.IsCancellationRequested)
        {
            var metrics = await scraper.ReadAsync(spared);
            var diskBytes = new DirectoryInfo(fleet.Backups).EnumerateFiles().Sum(static file => file.Exists ? file.Length : 0);
            foreach (var node in fleet.Members)
            {
                var reading = new Reading(journal.Elapsed, node.Id, node.ResidentBytes, node.Disk.UsedBytes);
                journal.Readings.Enqueue(node == spared ? WithParts(reading, metrics) : reading);
                diskBytes += reading.Disk;
                Claim.That((reading.Resident ?? 0) >> 20 <= Plan.NodeMemoryMiB, $"{node.Id} takes {reading.Resident >> 20} MiB of memory");
            }

            journal.PeakDiskBytes = Math.Max(journal.PeakDiskBytes, diskBytes);
            Claim.That(diskBytes <= Plan.MaxDiskBytes, $"nodes and backups take {diskBytes:N0} bytes");
            await ticks.WaitForNextTickAsync(CancellationToken.None);
        }
    }
}
