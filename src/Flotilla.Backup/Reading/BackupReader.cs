using Flotilla.Backup.Format;
using Flotilla.Data;
using Flotilla.Machines;
using Flotilla.Primitives;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests.Results;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Wire.Backups;
using Version = Flotilla.Data.Version;

namespace Flotilla.Backup.Reading;

/// <summary>
/// Reads a backup once. A backup consists of images, each of which is the state of one shard. A slot that moved during the backup may be in
/// several images, so a restore needs two readers:
/// <list type="number">
/// <item>The first verifies the whole backup, and chooses the image that provides each slot (<see cref="Cover"/>).</item>
/// <item>The second gets that choice as <see cref="VerifiedCover"/>, and delivers the records to <see cref="OnRecord"/>. It relies on the
/// checksums, and computes no digests.</item>
/// </list>
/// "Hidden" records are those that clients can't see, such as the pages of collections. From format 4 on, a file has a table of contents
/// and compressed sections; older files are a plain sequence of frames.
/// </summary>
internal sealed class BackupReader(StoredBackup backup, Selection selection) : IDisposable
{
    private readonly ContentDigest _digest = new();
    private readonly HashSet<int> _shards = [];
    private long _records;

    /// <summary>The number of selected records that have been read so far. Thread-safe.</summary>
    public long Records => Volatile.Read(ref _records);

    /// <summary>The mode epoch that a <see cref="Renewal"/> must exceed to get above the versions seen so far.</summary>
    public uint ModeEpoch { get; private set; } = backup.Contents?.ModeEpoch ?? 0;

    /// <summary>The largest sizes and the latest expiry among the selected records so far. Only the first pass collects them.</summary>
    public RecordExtremes Extremes { get; private set; }

    /// <summary>Which image provides the records of each slot. Complete once the whole backup is read.</summary>
    public SlotCover Cover { get; } = new();

    /// <summary>The users, with their permissions and the digests of their tokens. Complete once the whole backup is read.</summary>
    public AccessPages Users { get; private set; } = AccessPages.Empty;

    /// <summary>The <see cref="Cover"/> of the reader that has verified the backup. If null, the reader only verifies the backup.</summary>
    public SlotCover? VerifiedCover { get; init; }

    /// <summary>
    /// Whether the second pass delivers the records of several images together, in key order. Requires format 4 or later.
    /// </summary>
    public bool MergesImages { get; init; }

    /// <summary>
    /// Receives each selected record from its slot's chosen image, and the hidden records of those slots, without versions.
    /// </summary>
    public ImageRecordHandler? OnRecord { get; init; }

    /// <summary>Receives the idempotency keys of each chosen image before its records. Not called in a partial restore.</summary>
    public Action<RestoredKey>? OnKey { get; init; }

    /// <summary>Returns the cluster's time, from which the remaining lifetimes of the keys for <see cref="OnKey"/> count.</summary>
    public Func<long> NowMs { get; init; } = static () => 0;

    /// <summary>Called after each block of records or idempotency keys, so that the receiver can send what it has collected.</summary>
    public Func<ValueTask> AfterBlock { get; init; } = static () => default;

    /// <summary>Called when all records of a shard's image, or of the merged images, have been delivered.</summary>
    public Func<Task> AfterImage { get; init; } = static () => Task.CompletedTask;

    /// <summary>The number of the image that is being read, or is read next. Images are counted from 1.</summary>
    private int CurrentImage => Cover.Images + 1;

    /// <summary>Reads the whole backup.</summary>
    /// <exception cref="BackupDamagedException">
    /// The backup is damaged or incomplete, possibly after some records were delivered.
    /// </exception>
    public async Task<BackupSummary> ReadAsync(CancellationToken stop)
    {
        try
        {
            await (backup.Contents switch
            {
                null => ReadFramesAsync(backup.Frames(), stop),
                var contents when VerifiedCover is null => CheckSectionsAsync(contents, stop),
                var contents => DeliverSectionsAsync(contents, stop),
            });
        }
        catch (BackupDamagedException damage)
        {
            throw backup.Named(damage);
        }
        catch (MalformedPayloadException)
        {
            throw backup.Named(new BackupDamagedException("it has a malformed collection", 0));
        }

        backup.Require(backup.Head.Format < BackupFormat.AllSlots || Cover.Missing.IsEmpty, "not all slots are in it", backup.Bytes);
        var summary = BackupSummary.Of(backup.Path, backup.Head, _shards.Count, Cover, backup.Bytes, backup.Base?.Path);
        return summary with { IgnoresTransactions = backup.Contents?.IgnoresTransactions == true };
    }

    /// <summary>Reads the whole backup, and reports the progress.</summary>
    public async Task<BackupSummary> CheckAsync(IReporter reporter, CancellationToken stop)
    {
        stop.ThrowIfCancellationRequested();

        // Runs on another thread, because reading a cached file never yields, so the reporter could not show any progress.
        var checking = Machine.Current.Pool.Run(() => ReadAsync(stop));
        await reporter.FollowAsync(checking, () => new Progress(ProgressStage.Verifying, Records));
        return await checking;
    }

    /// <inheritdoc/>
    public void Dispose() => _digest.Dispose();

    /// <summary>The first pass: counts the records of each image, and compares the sum of their fingerprints with the stored sum.</summary>
    private async Task CheckSectionsAsync(Contents contents, CancellationToken stop)
    {
        foreach (var image in contents.Images)
        {
            var blocks = await ReadHeadAsync(image, stop);
            var sum = 0UL;
            await foreach (var hashed in HashedRecords.OfAsync(backup.RecordsOf(image, stop), selection, contents.Salt, stop))
            {
                sum += hashed.Sum;
                foreach (var (record, digest) in hashed.Selected)
                {
                    Count(record.Key, record.Value, record.ExpiresAtMs, digest);
                }
            }

            backup.Require(sum == image.Sum, $"the records of shard {image.Shard} are not those that were backed up", image.Records.Offset);
            EndImage(blocks);
        }
    }

    /// <summary>The second pass: delivers the records of one image, or of one group of merged images, after another.</summary>
    private async Task DeliverSectionsAsync(Contents contents, CancellationToken stop)
    {
        foreach (var images in contents.Images.Chunk(MergesImages ? backup.MaxMergedImages : 1))
        {
            var firstImage = CurrentImage;
            foreach (var image in images)
            {
                EndImage(await ReadHeadAsync(image, stop));
            }

            var bytes = 0;
            await foreach (var (index, record) in backup.RecordsOf(images, stop))
            {
                Deliver(firstImage + index, record.Key, record.Value, record.ExpiresAtMs);
                bytes += record.Bytes.Length;
                if (bytes >= ImageWriter.MaxBlockBytes)
                {
                    bytes = 0;
                    await AfterBlock();
                }
            }

            await AfterBlock();
            await AfterImage();
        }
    }

    private async Task<ShardBlocks> ReadHeadAsync(StoredImage image, CancellationToken stop)
    {
        var blocks = BeginImage(image.Shard);
        await foreach (var block in backup.ItemsOf(image.Head, stop))
        {
            blocks.Take(new BackupFrame(BackupFrameKind.Block, image.Head.Offset, block));
            await AfterBlock();
        }

        blocks.EndHead(image.Head.Offset);
        return blocks;
    }

    // Formats 1 to 3 store each shard exactly as its node sent it.
    private async Task ReadFramesAsync(BackupFrameReader frames, CancellationToken stop)
    {
        var head = backup.Head;
        var blockCount = 0L;
        var recordCount = 0L;
        var frame = await NextAsync();
        while (frame.Kind != BackupFrameKind.Foot)
        {
            frame.Require(frame.Kind == BackupFrameKind.Shard, "the blocks of a shard, or the end, should follow");
            var shard = BackupShard.Decode(frame);
            frame.Require(shard.ClusterId == head.ClusterId, "a shard is of another cluster");
            frame.Require(!_shards.Contains(shard.Shard) || head.Format > 1, "a shard is there twice");
            var blocks = BeginImage(shard.Shard);

            // Take returns true for the frame that ends the shard's image.
            while (!blocks.Take(await NextAsync()))
            {
                await AfterBlock();
            }

            blockCount += blocks.Blocks;
            recordCount += blocks.Records;
            EndImage(blocks);
            await AfterImage();
            frame = await NextAsync();
        }

        frame.Require(head.Format > 1 || _shards.Count == head.Shards, $"it should have {head.Shards} shards, but has {_shards.Count}");
        frame.Require(
            BackupFoot.Decode(frame) == new BackupFoot(Cover.Images, blockCount, recordCount, frame.Offset),
            "the totals at the end of the file do not match its content");
        backup.Require(frames.Offset == backup.Bytes, "it has extra data after its end", frames.Offset);

        async ValueTask<BackupFrame> NextAsync() =>
            await frames.ReadAsync(stop) ?? throw new BackupDamagedException("it is truncated", frames.Offset);
    }

    private ShardBlocks BeginImage(int shard)
    {
        _shards.Add(shard);
        Cover.Begin();
        return new ShardBlocks(OnFrameRecord, DeliverKey, NowMs());

        void DeliverKey(RestoredKey key)
        {
            // An idempotency key does not say which records its write changed. In a partial restore, it could confirm a write whose record
            // was left out.
            if (selection.IsAll && VerifiedCover?.ImageOf(key.Slot) == CurrentImage)
            {
                OnKey?.Invoke(key);
            }
        }
    }

    /// <summary>Handles a record of a file in formats 1 to 3: the second pass delivers it, and the first pass counts it.</summary>
    private void OnFrameRecord(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        ModeEpoch = Math.Max(ModeEpoch, Renewal.Above(version));
        if (VerifiedCover is not null)
        {
            Deliver(CurrentImage, key, value, expiresAtMs);
        }
        else if (!HiddenRange.Contains(key) && selection.Has(key))
        {
            Count(key, value, expiresAtMs, _digest.Of(key, value));
        }
    }

    private void Count(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs, UInt128 digest)
    {
        Extremes = Extremes.With(key, value, expiresAtMs);
        Cover.Add(Slot.Of(key), digest, value.Length);
        Volatile.Write(ref _records, _records + 1);
    }

    /// <summary>
    /// Passes a record on if its image is the one chosen for its slot. Hidden records, which hold the pages of collections, are passed on
    /// regardless of the selection, because their keys do not show whether their collection is selected.
    /// </summary>
    private void Deliver(int image, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs)
    {
        var isHidden = HiddenRange.Contains(key);
        if (!isHidden)
        {
            if (!selection.Has(key))
            {
                return;
            }

            Volatile.Write(ref _records, _records + 1);
        }

        var slot = Slot.Of(key);
        if (VerifiedCover!.ImageOf(slot) == image && (!isHidden || VerifiedCover.HasRecords(slot)))
        {
            OnRecord?.Invoke(key, value, default, expiresAtMs);
        }
    }

    private void EndImage(ShardBlocks blocks)
    {
        Cover.End(blocks.Owned, blocks.Frozen);
        Users = Users.With(blocks.Users.Present);
    }
}
