using System.Buffers;
using System.Buffers.Binary;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Format;

/// <summary>Sends a <see cref="ValueRequest"/> to the node that has sent the fingerprints, and returns the values of its answer.</summary>
internal delegate IAsyncEnumerable<byte[]> ValueSource(ReadOnlyMemory<byte> request);

/// <summary>
/// The changes of one shard in an incremental backup, until their values are fetched. A node first sends only a fingerprint (a hash) in
/// place of each value. The deletions and the records with a changed fingerprint wait in a temporary file until all fingerprints have
/// arrived, because the node's backup snapshot allows only one reader at a time.
/// </summary>
internal sealed class ChangedKeys(ValueSource source, Fingerprints fingerprints) : IDisposable
{
    private readonly FileStream _file = TemporaryFile.Create();
    private long _count;

    /// <summary>The number of values that must be fetched from the node.</summary>
    public long Values { get; private set; }

    /// <summary>The fingerprint that a node has sent as the value of a record.</summary>
    public static ulong FingerprintIn(Change record)
    {
        Require(record.Value.Length == sizeof(ulong));
        return BinaryPrimitives.ReadUInt64LittleEndian(record.Value);
    }

    /// <summary>Adds a deletion, or a record whose value is a fingerprint. Keys must come in ascending order.</summary>
    public void Add(Change change)
    {
        _file.Write(BitConverter.GetBytes(change.Bytes.Length));
        _file.Write(change.Bytes);
        _count++;
        Values += change.IsDeletion ? 0 : 1;
    }

    /// <summary>Fetches the values from the node, verifies them against their fingerprints, and returns all changes in key order.</summary>
    /// <exception cref="BackupDamagedException">The node's answer is wrong.</exception>
    public async IAsyncEnumerable<Change> FetchAsync()
    {
        foreach (var batch in Batches())
        {
            await using var values = source(RequestFor(batch)).GetAsyncEnumerator();
            foreach (var change in batch)
            {
                if (change.IsDeletion)
                {
                    yield return change;
                    continue;
                }

                Require(await values.MoveNextAsync());
                Require(fingerprints.Of(change.Key, values.Current, change.ExpiresAtMs) == FingerprintIn(change));
                yield return Change.Of(change.Key, values.Current, change.ExpiresAtMs);
            }

            Require(!await values.MoveNextAsync());
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _file.Dispose();

    private static void Require(bool condition)
    {
        if (!condition)
        {
            throw new BackupDamagedException("its values do not match its fingerprints", 0);
        }
    }

    private static ReadOnlyMemory<byte> RequestFor(List<Change> batch)
    {
        var request = new ArrayBufferWriter<byte>();
        foreach (var change in batch.Where(static change => !change.IsDeletion))
        {
            request.Write(change.KeyWithLength);
        }

        return request.WrittenMemory;
    }

    /// <summary>Reads the changes back from the temporary file, in batches whose keys fit into one request.</summary>
    private IEnumerable<List<Change>> Batches()
    {
        _file.Position = 0;
        var batch = new List<Change>();
        var bytes = 0;
        for (var read = 0L; read < _count; read++)
        {
            var length = BitConverter.ToInt32(Read(sizeof(int)));
            var change = new Change(Read(length));
            if (bytes + change.KeyWithLength.Length > ValueRequest.MaxBytes)
            {
                yield return batch;
                batch = [];
                bytes = 0;
            }

            batch.Add(change);
            bytes += change.KeyWithLength.Length;
        }

        if (batch.Count > 0)
        {
            yield return batch;
        }
    }

    private byte[] Read(int length)
    {
        var bytes = new byte[length];
        _file.ReadExactly(bytes);
        return bytes;
    }
}
