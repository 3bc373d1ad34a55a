using System.Collections.Concurrent;
using Flotilla.Client;

namespace Flotilla.Extensions;

/// <summary>
/// Reads all records under a prefix as they were at one moment. A single scan can't do that, because it reads each shard and each page at
/// another time. One read at a time; <see cref="NoteChange"/> is thread-safe.
/// </summary>
/// <remarks>
/// This is the double collect of Afek et al. (Atomic snapshots of shared memory, JACM 1993), with an atomic read for progress:
/// <list type="number">
/// <item>A record that has the same version in two scans in a row had that version at every moment between them.</item>
/// <item>Keys that are known to change are read between the two scans, in one atomic multi-key read. That read is the moment of the
/// snapshot, so a writer that never pauses can't hold the reader up.</item>
/// <item>If any other key has changed, it becomes known, and the reader tries again.</item>
/// <item>Both scans can miss a record that is created and deleted between them. So the keys that a watch reports count as changed.</item>
/// </list>
/// </remarks>
internal sealed class PrefixSnapshot(FlotillaDatabase database, string prefix)
{
    private readonly ConcurrentQueue<FlotillaBytes> _reported = [];

    /// <summary>Takes the key of each change that the watch of the prefix reports.</summary>
    public void NoteChange(FlotillaBytes key) => _reported.Enqueue(key);

    /// <summary>Returns the records in the order of their keys.</summary>
    /// <exception cref="FlotillaException">A read has failed, or further keys kept changing until the client's timeout.</exception>
    public async Task<List<FlotillaRecord>> ReadAsync(CancellationToken cancel)
    {
        var options = database.Client.Options;
        var began = options.TimeProvider.GetTimestamp();
        var changing = TakeReported();
        var earlier = await ScanAsync(cancel);
        do
        {
            var together = changing.Count == 0 ? [] : await database.TryGetTogetherAsync(changing, cancel);
            if (together is null)
            {
                changing.Clear(); // They are too many for one request, so only the scans can show that they have come to rest.
            }

            var later = await ScanAsync(cancel);
            var changed = TakeReported();
            changed.UnionWith(earlier.Except(later).Concat(later.Except(earlier)).Select(static record => record.Key));
            if (changed.IsSubsetOf(changing))
            {
                var records = later.Where(record => !changing.Contains(record.Key)).Concat(together?.OfType<FlotillaRecord>() ?? []);
                return [.. records.OrderBy(static record => record.Key.ToString(), StringComparer.Ordinal)];
            }

            changing.UnionWith(changed);
            earlier = later;
        }
        while (options.TimeProvider.GetElapsedTime(began) < options.Timeout);

        throw new FlotillaException(
            CallOutcome.Unavailable,
            "conflict",
            $"conflict: Too many records under {prefix} keep changing to read them at one moment. Store only settings there.");
    }

    private ValueTask<List<FlotillaRecord>> ScanAsync(CancellationToken cancel) => database.ScanAsync(prefix, cancel).ToListAsync(cancel);

    private HashSet<FlotillaBytes> TakeReported()
    {
        var keys = new HashSet<FlotillaBytes>();
        while (_reported.TryDequeue(out var key))
        {
            keys.Add(key);
        }

        return keys;
    }
}
