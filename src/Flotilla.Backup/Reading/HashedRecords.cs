using System.Runtime.CompilerServices;
using Flotilla.Backup.Format;
using Flotilla.Data;
using Flotilla.Machines;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Reading;

/// <summary>A batch of a backup's records, with the hashes that the verification of the backup needs.</summary>
/// <param name="Selected">
/// The selected records that clients can see (not the pages of collections), each with its <see cref="ContentDigest"/>.
/// </param>
/// <param name="Sum">The sum of the fingerprints (salted hashes) of all records, which is compared with the sum in the backup.</param>
internal sealed record HashedRecords(List<(Change Record, UInt128 Digest)> Selected, ulong Sum)
{
    private const int MaxRecords = 1024;
    private const int MaxBytes = 256 << 10;

    /// <summary>The maximum number of concurrent hashing tasks. A single reader can't keep more threads busy.</summary>
    private const int MaxUnderWay = 4;

    /// <summary>Hashes batches of records on the thread pool while the next records are read. Returns the batches in order.</summary>
    public static async IAsyncEnumerable<HashedRecords> OfAsync(
        IAsyncEnumerable<Change> records, Selection selection, ulong salt, [EnumeratorCancellation] CancellationToken stop)
    {
        var underWay = new Queue<Task<HashedRecords>>();
        var batch = new List<Change>();
        var bytes = 0;
        await foreach (var record in records.WithCancellation(stop))
        {
            batch.Add(record);
            bytes += record.Bytes.Length;
            var isBatchFull = batch.Count >= MaxRecords || bytes >= MaxBytes;
            if (!isBatchFull)
            {
                continue;
            }

            if (underWay.Count == MaxUnderWay)
            {
                yield return await underWay.Dequeue();
            }

            underWay.Enqueue(StartHashing(batch));
            batch = [];
            bytes = 0;
        }

        underWay.Enqueue(StartHashing(batch));
        foreach (var hashing in underWay)
        {
            yield return await hashing;
        }

        Task<HashedRecords> StartHashing(List<Change> full) => Machine.Current.Pool.Run(() => Task.FromResult(Of(full, selection, salt)));
    }

    private static HashedRecords Of(List<Change> records, Selection selection, ulong salt)
    {
        using var fingerprints = new Fingerprints(salt);
        using var digest = new ContentDigest();
        var selected = new List<(Change, UInt128)>(records.Count);
        var sum = 0UL;
        foreach (var record in records)
        {
            sum += fingerprints.Of(record.Key, record.Value, record.ExpiresAtMs);
            if (!HiddenRange.Contains(record.Key) && selection.Has(record.Key))
            {
                selected.Add((record, digest.Of(record.Key, record.Value)));
            }
        }

        return new HashedRecords(selected, sum);
    }
}
