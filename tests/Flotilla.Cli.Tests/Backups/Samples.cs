using System.Buffers;
using System.Text;
using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Image;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Makes backups without a cluster, and reads them.</summary>
internal static class Samples
{
    public const ulong ClusterId = 0x1234;

    public static byte[] Bytes(string text) => Encoding.UTF8.GetBytes(text);

    public static Command Put(string key, string value, long ttlMs = 0) => Command.Put(Bytes(key), Bytes(value)) with { TtlMs = ttlMs };

    /// <summary>
    /// Writes format 2 for shards that have executed these commands at this log time. Each shard owns the slots of its keys, and the
    /// first one also all others. Returns the file's path.
    /// </summary>
    public static string Write(long logTimeMs, params Command[][] shards)
    {
        var later = SlotSet.Of(shards.Skip(1).SelectMany(static commands => commands).Select(static command => Slot.Of(command.Key.Span)));
        return Write(BackupFormat.AllSlots, [.. shards.Select((commands, i) => ImageOf(
            logTimeMs, i == 0 ? SlotSet.All.Except(later) : SlotSet.Of(commands.Select(static c => Slot.Of(c.Key.Span))), commands))]);
    }

    /// <summary>Writes a file as releases up to 1.7.0 did.</summary>
    public static string Write(ushort format, params StateImage[] images)
    {
        var head = new BackupHead(ClusterId, 1_700_000_000_000, images.Length) { Format = format };
        var (frames, to) = (new BackupFrameWriter(head.ChecksumBehind()), new ArrayBufferWriter<byte>());
        to.Write(head.EncodeStart());
        var blocks = images.Select((image, i) => Send(frames, to, i + 1, image)).Sum();
        var foot = new BackupFoot(images.Length, blocks, images.Sum(static image => image.Records.Count), to.WrittenCount);
        frames.Write(to, BackupFrameKind.Foot, foot.Encode());
        var path = Path.Combine(Terminal.TempDir(), "b");
        File.WriteAllBytes(path, to.WrittenSpan);
        return path;
    }

    public static Task<BackupWriter> BeginAsync(IUpload upload) =>
        BackupWriter.BeginAsync(upload, new BackupHead(ClusterId, 1, 1), hasIndex: false, null, TestContext.Current.CancellationToken);

    public static StateImage ImageOf(long logTimeMs, params Command[] commands) => ImageOf(logTimeMs, SlotSet.All, commands);

    public static StateImage ImageOf(long logTimeMs, SlotSet slots, params Command[] commands)
    {
        var machine = new StateMachine(new BTree(), [.. slots.Slots()]);
        new EntryRun(machine).Begin(
            new Entry(new LogIndex(1), new Term(1), EntryKind.Command, CommandCodec.Encode(logTimeMs, commands)), null);
        return machine.TakeImage(default);
    }

    public static List<byte[]> Blocks(StateImage image, RecordFingerprint? fingerprint = null)
    {
        var blocks = new List<byte[]>();
        var writer = new ImageWriter(image) { Fingerprint = fingerprint };
        var buffer = new ArrayBufferWriter<byte>(ImageWriter.MaxBlockBytes);
        while (writer.TryWrite(buffer))
        {
            blocks.Add(buffer.WrittenSpan.ToArray());
            buffer.ResetWrittenCount();
        }

        return blocks;
    }

    /// <summary>A shard's state in the form in which a node sends it.</summary>
    public static byte[] Sent(int shard, StateImage image, RecordFingerprint? fingerprint = null)
    {
        var to = new ArrayBufferWriter<byte>();
        Send(new BackupFrameWriter(), to, shard, image, fingerprint);
        return to.WrittenSpan.ToArray();
    }

    private static int Send(
        BackupFrameWriter frames, ArrayBufferWriter<byte> to, int shard, StateImage image, RecordFingerprint? fingerprint = null)
    {
        frames.Write(to, BackupFrameKind.Shard, new BackupShard(ClusterId, shard).Encode());
        var blocks = Blocks(image, fingerprint);
        foreach (var block in blocks)
        {
            frames.Write(to, BackupFrameKind.Block, block);
        }

        frames.Write(to, BackupFrameKind.ShardEnd, new BackupShardEnd(blocks.Count, image.Records.Count).Encode());
        return blocks.Count;
    }

    /// <summary>Reads a whole backup.</summary>
    public static async Task<(BackupSummary Summary, SortedDictionary<string, (string Value, long ExpiresAtMs)> Records)> ReadAsync(
        Stream stream, IStore? folder = null)
    {
        var records = new SortedDictionary<string, (string, long)>(StringComparer.Ordinal);
        var stop = TestContext.Current.CancellationToken;
        using var backup = await StoredBackup.OpenAsync("b", new LocalFile(stream), folder, stop);
        using var check = new BackupReader(backup, default);
        var summary = await check.ReadAsync(stop);
        byte[] last = [];
        var merges = 0;
        using var reader = new BackupReader(backup, default)
        {
            VerifiedCover = check.Cover,
            MergesImages = true,
            OnRecord = (key, value, _, expiry) =>
            {
                Assert.True(key.SequenceCompareTo(last) > 0, "the keys of merged images rise together");
                last = key.ToArray();
                records.Add(Encoding.UTF8.GetString(key), (Encoding.UTF8.GetString(value), expiry));
            },
            AfterImage = () =>
            {
                merges++;
                last = [];
                return Task.CompletedTask;
            },
        };
        await reader.ReadAsync(stop);
        Assert.Equal(backup.Contents?.Images.Chunk(backup.MaxMergedImages).Count() ?? check.Cover.Images, merges);
        return (summary, records);
    }

    public static async Task<(BackupSummary Summary, SortedDictionary<string, (string Value, long ExpiresAtMs)> Records)> ReadAsync(
        string path)
    {
        await using var file = File.OpenRead(path);
        return await ReadAsync(file, new FolderStore(Path.GetDirectoryName(path) + "/"));
    }
}
