using System.Globalization;
using Flotilla.Contracts;
using Flotilla.Data;
using Flotilla.Raft.Membership;
using Flotilla.Shards.ExactlyOnce;
using Flotilla.Shards.Image;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Wire.Backups;
using Flotilla.Wire.Log;

namespace Flotilla.Cli.Backup;

/// <summary>Summary of a backup.</summary>
/// <param name="File">The file's name.</param>
/// <param name="ClusterId">The cluster that was backed up.</param>
/// <param name="BegunAt">When the backup began, as ISO 8601 in UTC. The backup has every write that was acknowledged before.</param>
/// <param name="Shards">How many shards the cluster had.</param>
/// <param name="Records">
/// Number of records. Includes records that have expired since; excludes records that a later image of their slot replaces.
/// </param>
/// <param name="Bytes">Length of the file.</param>
/// <param name="Content">A digest of keys and values; the same for any number of shards.</param>
internal sealed record BackupSummary(string File, string ClusterId, string BegunAt, int Shards, long Records, long Bytes, string Content);

/// <summary>
/// Reads a backup from beginning to end and checks each frame, the order and the counts, and that the blocks of each shard form
/// an image. Owns the file.
/// </summary>
internal sealed class BackupReader(string name, Stream file, TimeProvider time) : IDisposable
{
    private readonly ContentDigest _digest = new();
    private readonly HashSet<int> _shards = [];
    private BackupHead _head;
    private readonly SlotCover _cover = new();
    private long _blocks;
    private long _records;
    private long _all;
    private long _offset;

    /// <summary>Opens a file.</summary>
    /// <exception cref="IOException">The file can't be opened.</exception>
    public static BackupReader Open(string path, TimeProvider time)
    {
        try
        {
            return new BackupReader(
                path,
                new FileStream(
                    path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete, 1 << 20, FileOptions.SequentialScan),
                time);
        }
        catch (Exception problem) when (problem is FileNotFoundException or DirectoryNotFoundException)
        {
            throw new IOException($"there is no file {path}", problem);
        }
        catch (UnauthorizedAccessException problem)
        {
            throw new IOException($"{path} can't be read: it is a directory, or you have no permission", problem);
        }
    }

    /// <summary>The file's length.</summary>
    public long Bytes => file.Length;

    /// <summary>Records seen so far.</summary>
    public long Records => Volatile.Read(ref _records);

    /// <summary>The highest mode epoch of the versions seen so far (<see cref="Flotilla.Shards.Renewal"/>).</summary>
    public uint ModeEpoch { get; private set; }

    /// <summary>Bytes read so far.</summary>
    public long Offset => Volatile.Read(ref _offset);

    /// <summary>Which image counts for each slot. Complete once the whole file is read.</summary>
    public SlotCover Cover => _cover;

    /// <summary>The users, with their rights and the digests of their tokens. Complete once the whole file is read.</summary>
    public AccessPages Users { get; private set; } = AccessPages.Empty;

    /// <summary>Called when all records of a shard's image have been handed out.</summary>
    public Func<Task> AfterImage { get; set; } = static () => Task.CompletedTask;

    /// <summary>Reads the whole backup.</summary>
    /// <param name="counting">Which image counts for each slot, from an earlier reading. Null to check only.</param>
    /// <param name="record">Called for every record that counts, hidden ones too. Null to check only.</param>
    /// <param name="key">Called for every idempotency key that counts; a shard's keys come before its records. Null to skip them.</param>
    /// <param name="afterBlock">Called after each block, when its records and keys have been handed out.</param>
    /// <param name="cancel">Stops reading.</param>
    /// <exception cref="BackupDamagedException">
    /// The backup is damaged or incomplete. Some records may already have been handed out.
    /// </exception>
    public async Task<BackupSummary> ReadAsync(
        SlotCover? counting, ImageRecordHandler? record, Action<RestoredKey>? key, Func<ValueTask>? afterBlock, CancellationToken cancel)
    {
        var magic = new byte[BackupFormat.Magic.Length];
        var got = await file.ReadAtLeastAsync(magic, magic.Length, throwOnEndOfStream: false, cancel);
        if (!magic.AsSpan(0, got).SequenceEqual(BackupFormat.Magic[..got]))
        {
            throw new BackupDamagedException("it is not a Flotilla backup, or its beginning is damaged", 0);
        }

        if (got < magic.Length)
        {
            throw new BackupDamagedException("it is cut here", got);
        }

        var frames = new BackupFrameReader(file, Crc32C.Compute(0, magic), magic.Length);
        var frame = await NextAsync(frames, cancel);
        frame.Require(frame.Kind == BackupFrameKind.Head, "its header is missing");
        _head = BackupHead.Decode(frame);
        frames = new BackupFrameReader(file, _head.ChecksumBehind(), frames.Offset);
        while ((frame = await NextAsync(frames, cancel)).Kind != BackupFrameKind.Foot)
        {
            frame.Require(frame.Kind == BackupFrameKind.Shard, "the blocks of a shard, or the end, should follow");
            var shard = BackupShard.Decode(frame);
            frame.Require(shard.ClusterId == _head.ClusterId, "a shard is of another cluster");
            frame.Require(_shards.Add(shard.Shard) || _head.Format > 1, "a shard is there twice");
            var image = _cover.Images + 1;
            _cover.Begin();
            var blocks = new ShardBlocks(
                time,
                (name, value, version, expiresAtMs) =>
                {
                    var slot = Slot.Of(name);
                    if (!HiddenRange.Contains(name))
                    {
                        _cover.Add(slot, _digest.Of(name, value));
                        Volatile.Write(ref _records, _records + 1);
                    }

                    ModeEpoch = Math.Max(ModeEpoch, version.ModeEpoch);
                    if (counting?.ImageOf(slot) == image)
                    {
                        record?.Invoke(name, value, version, expiresAtMs);
                    }
                },
                known =>
                {
                    if (counting?.ImageOf(known.Slot) == image)
                    {
                        key?.Invoke(known);
                    }
                });
            while (!blocks.Take(frame = await NextAsync(frames, cancel)))
            {
                _blocks++;
                if (afterBlock is not null)
                {
                    await afterBlock();
                }
            }

            _cover.End(blocks.Owned, blocks.Frozen);
            Users = Users.With(blocks.Users.Present);
            _all += blocks.Records;
            await AfterImage();
        }

        frame.Require(
            _head.Format > 1 || _shards.Count == _head.Shards, $"the file should have {_head.Shards} shards, but has {_shards.Count}");
        frame.Require(
            BackupFoot.Decode(frame) == new BackupFoot(_cover.Images, _blocks, _all, frame.Offset),
            "the totals at the end of the file do not match its content");
        frame.Require(_head.Format == 1 || _cover.Missing.IsEmpty, "not all slots are in it");
        if (await frames.ReadAsync(cancel) is { } more)
        {
            more.Require(false, "something follows its end");
        }

        return new BackupSummary(
            name, _head.ClusterId.ToString("x16", CultureInfo.InvariantCulture),
            DateTimeOffset.FromUnixTimeMilliseconds(Math.Min(_head.BegunAtMs, DateTimeOffset.MaxValue.ToUnixTimeMilliseconds()))
                .ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture),
            _shards.Count, _cover.Records, frames.Offset, ContentDigest.Show(_cover.Content));
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _digest.Dispose();
        file.Dispose();
    }

    private async ValueTask<BackupFrame> NextAsync(BackupFrameReader frames, CancellationToken cancel)
    {
        var frame = await frames.ReadAsync(cancel) ?? throw new BackupDamagedException("it is cut here", frames.Offset);
        Volatile.Write(ref _offset, frames.Offset);
        return frame;
    }
}

/// <summary>Checks the blocks of one shard in their order, from a file or from a node.</summary>
internal sealed class ShardBlocks(TimeProvider time, ImageRecordHandler? record, Action<RestoredKey>? key = null)
{
    private readonly ImageReader _image = ImageReader.Passing(record, key, time.UtcMs());

    /// <summary>Blocks so far.</summary>
    public long Blocks { get; private set; }

    /// <summary>Number of records that the first block announces.</summary>
    public long Records => _image.RecordsAnnounced;

    /// <summary>The slots that the shard owned, and those among them that were frozen. Known once the image is complete.</summary>
    public SlotEpochs Owned => _image.OwnedEpochs;

    /// <summary>See <see cref="Owned"/>.</summary>
    public SlotSet Frozen => _image.FrozenSlots;

    /// <summary>The format level of the shard; see <see cref="Owned"/>.</summary>
    public int Level => ConfigurationCodec.Decode(_image.Configuration.Span)?.Level ?? FormatLevel.First;

    /// <summary>The users in the shard's log; see <see cref="Owned"/>.</summary>
    public AccessPages Users => _image.Access;

    /// <summary>Checks the next frame. Returns true for the end of the shard.</summary>
    /// <exception cref="BackupDamagedException">The frame is not valid at this place.</exception>
    public bool Take(in BackupFrame frame)
    {
        if (frame.Kind == BackupFrameKind.ShardEnd)
        {
            frame.Require(
                _image.IsComplete && BackupShardEnd.Decode(frame) == new BackupShardEnd(Blocks, Records),
                "the shard is not complete, or its totals do not match its content");
            return true;
        }

        frame.Require(frame.Kind == BackupFrameKind.Block && !_image.IsComplete, "it is not what should follow in a shard");
        try
        {
            _image.Read(frame.Content);
        }
        catch (MalformedImageException e)
        {
            throw new BackupDamagedException($"block {Blocks} of the shard is malformed: {e.What}", frame.Offset);
        }
        catch (Shards.MalformedPayloadException)
        {
            throw new BackupDamagedException($"block {Blocks} of the shard has a malformed collection", frame.Offset);
        }

        Blocks++;
        return false;
    }
}
