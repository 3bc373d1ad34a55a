using System.Buffers.Binary;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Blocks;
using Flotilla.Storage.Snapshots;

namespace Flotilla.Storage.Tests.Snapshots;

/// <summary>Small snapshot files, as old releases wrote them. <see cref="SnapshotDamageTests"/> compares one with recorded bytes.</summary>
internal static class Small
{
    public static readonly GroupId G = new(0xfeed_0000_0000_0042);

    public static SnapshotInfo Write(IDisk disk, ulong index, byte[][]? blocks = null, ulong id = 1) =>
        Write(disk, new SnapshotInfo(G, new LogIndex(index), new Term(3), id, 0), blocks ?? [[1], [2, 3, 4], new byte[40]]);

    public static SnapshotInfo Write(IDisk disk, SnapshotInfo info, byte[][] blocks)
    {
        var header = new byte[SnapshotFormat.HeaderBytes];
        "FLTSNP\r\n"u8.CopyTo(header);
        ulong[] fields = [SnapshotFormat.Version, info.Group.Value, info.Index.Value, info.Term.Value, info.Id];
        for (var i = 0; i < fields.Length; i++)
        {
            BinaryPrimitives.WriteUInt64LittleEndian(header.AsSpan(8 * (i + 1)), fields[i]);
        }

        var checksum = BlockFormat.WriteChecksum(header, 0);
        using var writer = new BlockWriter(disk.Open(info.FileName), header, checksum, static () => { });
        foreach (var block in blocks)
        {
            writer.Append(block);
        }

        return info with { Bytes = writer.Complete() };
    }

    /// <summary>The newest snapshot, as a start finds it.</summary>
    public static SnapshotInfo Find(IDisk disk) => Assert.Single(SnapshotCatalog.KeepNewest(disk, static _ => false));

    public static byte[][] Read(IDisk disk)
    {
        using var reader = new SnapshotReader(disk, Find(disk));
        var blocks = new List<byte[]>();
        while (reader.TryRead(out var block))
        {
            blocks.Add(block.ToArray());
        }

        return [.. blocks];
    }
}
