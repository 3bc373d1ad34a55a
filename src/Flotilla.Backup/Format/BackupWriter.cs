using System.Buffers;
using System.Security.Cryptography;
using System.Text.Json;
using Flotilla.Backup.Stores;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Format;

/// <summary>
/// Writes a backup file sequentially, so that it can go into a pipe or an object store. The file has an "image" of each shard: the shard's
/// metadata (its "head"), its records, and optionally an index with a fingerprint (a hash) of each record. An incremental backup compares
/// the records with the index of the previous backup (its "base"), and stores only the differences. Memory use does not grow with the data.
/// Not thread-safe.
/// </summary>
internal sealed class BackupWriter : IDisposable
{
    /// <summary>The maximum number of images that may fail after being partly written. The written part stays in the file.</summary>
    private const int MaxAbandoned = 16;

    private readonly ulong _id = BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong)));
    private readonly IUpload _upload;
    private readonly BackupHead _head;
    private readonly StoredBackup? _base;
    private readonly Fingerprints _fingerprints;
    private readonly SectionWriter _section;
    private readonly List<StoredImage> _images = [];

    // In the backup, the index of an image follows the image's records, so that it can be read without them. Until the records have ended,
    // the index collects in this temporary file. Null if the backup has no index.
    private readonly (FileStream File, SectionWriter Section)? _index;

    private OpenImage? _image;

    /// <summary>The changes whose values must still be fetched; null if the current image's records arrive with their values.</summary>
    private ChangedKeys? _changedKeys;
    private int _abandoned;

    private BackupWriter(IUpload upload, BackupHead head, bool hasIndex, StoredBackup? baseBackup)
    {
        _upload = upload;
        _head = head;
        _base = baseBackup;
        _fingerprints = new Fingerprints(Salt); // The salt depends on _base.
        _section = new SectionWriter(_id, WriteAsync);
        if (hasIndex)
        {
            var file = TemporaryFile.Create();
            _index = (file, new SectionWriter(_id, file.WriteAsync));
        }
    }

    /// <summary>The number of bytes written so far.</summary>
    public long Bytes { get; private set; }

    /// <summary>The number of shards that have a complete image in the file.</summary>
    public int Shards => _images.DistinctBy(static image => image.Shard).Count();

    /// <summary>
    /// The mode epoch, the B in a version A.B.C.D, that a restore makes the new cluster exceed. Its versions are then above those of all
    /// records.
    /// </summary>
    public uint ModeEpoch { get; set; }

    /// <summary>Whether the images may hold half of a transaction.</summary>
    public bool IgnoresTransactions { get; set; }

    /// <summary>How many values the current image has yet to fetch.</summary>
    public long MissingValues => _changedKeys?.Values ?? 0;

    /// <summary>The salt of the <see cref="Fingerprints"/>.</summary>
    public ulong Salt => _base?.Contents!.Salt ?? _id;

    /// <summary>Begins a backup.</summary>
    /// <param name="upload">The file.</param>
    /// <param name="head">The header, which names the cluster and the time.</param>
    /// <param name="hasIndex">Whether later backups can build on it.</param>
    /// <param name="baseBackup">The base of an incremental backup, or null.</param>
    /// <param name="stop">Cancels the writing.</param>
    public static async Task<BackupWriter> BeginAsync(
        IUpload upload, BackupHead head, bool hasIndex, StoredBackup? baseBackup, CancellationToken stop)
    {
        var writer = new BackupWriter(upload, head, hasIndex, baseBackup);
        await writer.WriteAsync(head.EncodeStart(), stop);
        return writer;
    }

    /// <summary>Whether the base has records of a shard, which need not be fetched again.</summary>
    public bool HasBaseOf(int shard) => _base?.Has(shard) == true;

    /// <summary>Begins an image of a shard. An image that has not ended is abandoned.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="values">Fetches the changed values if the records come with fingerprints; null if they come with their values.</param>
    /// <param name="stop">Cancels the writing.</param>
    public async Task BeginImageAsync(int shard, ValueSource? values, CancellationToken stop)
    {
        var abandonsWrittenBytes = _image is not null && _image.Offset < Bytes;
        if (abandonsWrittenBytes)
        {
            _abandoned++;
            if (_abandoned > MaxAbandoned)
            {
                throw new StoreException(
                    $"shard transfers were interrupted {_abandoned} times: check the nodes' logs, and whether the destination is too slow",
                    FailureKind.Unavailable);
            }
        }

        _section.Reset();
        _index?.Section.Reset();
        _index?.File.SetLength(0);
        _changedKeys?.Dispose();
        _changedKeys = values is null ? null : new ChangedKeys(values, _fingerprints);
        var baseIndex = _base?.IndexOf(shard, stop) ?? AsyncEnumerable.Empty<Change>();
        _image = new OpenImage(shard, Bytes, baseIndex.GetAsyncEnumerator(stop));
        await _image.NextBaseEntryAsync();
    }

    /// <summary>Adds a block that comes before the records.</summary>
    public ValueTask AddHeadAsync(ReadOnlyMemory<byte> block, CancellationToken stop) => _section.AddAsync(block, stop);

    /// <summary>Adds a record. Keys must come in ascending order.</summary>
    public async ValueTask AddAsync(Change record, CancellationToken stop)
    {
        var image = await WriteUpToAsync(record, stop);

        // If values are fetched later, the node has sent the fingerprint in place of the value.
        var fingerprint = _changedKeys is null
            ? _fingerprints.Of(record.Key, record.Value, record.ExpiresAtMs)
            : ChangedKeys.FingerprintIn(record);
        image.FingerprintSum += fingerprint;
        if (image.BaseEntry is { } baseEntry && baseEntry.CompareKeys(record) == 0)
        {
            await image.NextBaseEntryAsync();
            if (baseEntry.Fingerprint == fingerprint)
            {
                return; // The record is unchanged since the base, so this backup need not store it.
            }
        }

        await StoreChangeAsync(record, record.Indexed(fingerprint), stop);
    }

    /// <summary>Fetches the values that are missing, and ends the image.</summary>
    public async Task EndImageAsync(CancellationToken stop)
    {
        var image = await WriteUpToAsync(null, stop);
        await foreach (var change in _changedKeys?.FetchAsync() ?? AsyncEnumerable.Empty<Change>())
        {
            await _section.AddAsync(change.Bytes, stop);
        }

        var records = await EndSectionAsync(stop);
        var index = await CopyIndexAsync(stop);
        _images.Add(new StoredImage(image.Shard, image.Head!, records, index, image.FingerprintSum));
        _image = null;
    }

    /// <summary>Abandons the current image without counting that as a failure.</summary>
    public void DropImage() => _image = null;

    /// <summary>Abandons all images.</summary>
    public void Clear() => _images.Clear();

    /// <summary>Ends the file, and makes it durable under its name.</summary>
    public async Task CompleteAsync(CancellationToken stop)
    {
        var baseBackup = _base is null ? null : new BaseBackup(_base.Name, _base.Id);
        var contents = new Contents(Salt, ModeEpoch, baseBackup, _images, IgnoresTransactions);
        _section.Reset();
        await _section.AddAsync(JsonSerializer.SerializeToUtf8Bytes(contents, ContentsJson.Default.Contents), stop);
        var contentsSection = await EndSectionAsync(stop);

        // The last frame tells a reader where the table of contents begins.
        var end = new BackupEnd(_id, contentsSection.Offset);
        var frame = new ArrayBufferWriter<byte>();
        new BackupFrameWriter(_head.ChecksumBehind()).Write(frame, BackupFrameKind.End, end.Encode());
        await WriteAsync(frame.WrittenMemory, stop);
        await _upload.CompleteAsync(stop);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _fingerprints.Dispose();
        _changedKeys?.Dispose();
        _index?.File.Dispose();
    }

    /// <summary>
    /// Writes everything that precedes a record: the end of the image's head, and a deletion for each smaller key of the base that the
    /// shard no longer has. With null, it does so for the end of the image.
    /// </summary>
    private async ValueTask<OpenImage> WriteUpToAsync(Change? record, CancellationToken stop)
    {
        var image = _image!;
        image.Head ??= await EndSectionAsync(stop);
        while (image.BaseEntry is { } baseEntry && (record is null || baseEntry.CompareKeys(record.Value) < 0))
        {
            await StoreChangeAsync(baseEntry.Deleted(), baseEntry.Deleted(), stop);
            await image.NextBaseEntryAsync();
        }

        return image;
    }

    /// <summary>Stores a change and its index entry. If values are fetched later, the change waits until the image ends.</summary>
    private async ValueTask StoreChangeAsync(Change change, Change indexed, CancellationToken stop)
    {
        if (_changedKeys is null)
        {
            await _section.AddAsync(change.Bytes, stop);
        }
        else
        {
            _changedKeys.Add(change);
        }

        if (_index is var (_, index))
        {
            await index.AddAsync(indexed.Bytes, stop);
        }
    }

    private async Task<Section> EndSectionAsync(CancellationToken stop)
    {
        var bytes = await _section.EndAsync(stop);
        return new Section(Bytes - bytes, bytes);
    }

    /// <summary>Appends the image's index from its temporary file to the backup. Returns null if the backup has no index.</summary>
    private async Task<Section?> CopyIndexAsync(CancellationToken stop)
    {
        if (_index is not var (file, index))
        {
            return null;
        }

        var section = new Section(Bytes, await index.EndAsync(stop));
        var buffer = new byte[64 << 10];
        file.Position = 0;
        while (await file.ReadAsync(buffer, stop) is > 0 and var count)
        {
            await WriteAsync(buffer.AsMemory(0, count), stop);
        }

        return section;
    }

    private ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, CancellationToken stop)
    {
        Bytes += bytes.Length;
        return _upload.WriteAsync(bytes, stop);
    }

    /// <summary>The image that is being written.</summary>
    private sealed class OpenImage(int shard, long offset, IAsyncEnumerator<Change> baseIndex)
    {
        public int Shard => shard;

        public long Offset => offset;

        public Section? Head { get; set; }

        public ulong FingerprintSum { get; set; }

        /// <summary>The next entry of the base's index to compare with; null when the index has ended.</summary>
        public Change? BaseEntry { get; private set; }

        public async ValueTask NextBaseEntryAsync() => BaseEntry = await baseIndex.MoveNextAsync() ? baseIndex.Current : null;
    }
}
