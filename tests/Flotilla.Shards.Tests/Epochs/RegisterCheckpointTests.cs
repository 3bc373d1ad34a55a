using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Registers;
using Flotilla.Registers.Overlays;
using Flotilla.Shards.Hosting.Epochs;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>Encodes checkpoints of registers as blocks.</summary>
public sealed class RegisterCheckpointTests
{
    private static readonly EpochMilestones Milestones = new(new RegisterEpoch(300), new RegisterEpoch(200), new RegisterEpoch(100), 301);

    [Fact]
    public void The_format_never_changes()
    {
        var checkpoint = Checkpoint(Item.Of("k"u8.ToArray(), StampOf(2), "v"u8.ToArray(), 1000), Item.Gone("m"u8.ToArray(), StampOf(3)));
        Assert.Equal(
            "01" + "0101" + "AC02" + "C801" + "64" + "AD02" + "02" + " "
            + "01" + "02" + "02" + "016B" + "01020507" + "00" + "E807" + "0176" + "016D" + "01030507" + "01",
            string.Join(' ', Blocks(checkpoint, 1 << 10).Select(Convert.ToHexString)));
    }

    [Fact]
    public void What_was_written_is_read_whatever_the_length_of_blocks_and_values()
    {
        foreach (var (items, maxBlockBytes) in new[] { (0, 100), (1, 2), (3, 7), (40, 64), (3000, 256 << 10), (5, 1 << 10) })
        {
            var checkpoint = Checkpoint([.. Enumerable.Range(0, items).Select(Make)]);
            var blocks = Blocks(checkpoint, maxBlockBytes);
            Assert.All(blocks, block => Assert.InRange(block.Length, 2, maxBlockBytes));
            var reader = new RegisterCheckpointReader();
            foreach (var block in blocks)
            {
                reader.Read(block);
                block.AsSpan().Fill(0xAA); // The reader must have copied the block's bytes.
            }

            var recovery = reader.Complete();
            Assert.Equal(Milestones, recovery.Milestones);
            Assert.Equal(items, recovery.Overlay.Count);
            Assert.Equal(Describe(checkpoint.Items), Describe(recovery.Overlay.Snapshot()));
        }
    }

    [Fact]
    public void What_is_truncated_or_comes_twice_or_out_of_order_is_refused()
    {
        var blocks = Blocks(Checkpoint([.. Enumerable.Range(0, 20).Select(Make)]), 64);
        for (var count = 0; count < blocks.Count; count++)
        {
            Assert.Throws<MalformedPayloadException>(() => Read(blocks.Take(count)));
        }

        Assert.Throws<MalformedPayloadException>(() => Read(blocks.Skip(1)));
        Assert.Throws<MalformedPayloadException>(() => Read(blocks.Append(blocks[^1])));
        Assert.Throws<MalformedPayloadException>(() => Read([.. blocks, .. blocks]));
        Assert.Throws<MalformedPayloadException>(() => Read([[1]]));
        Assert.Throws<MalformedPayloadException>(() => Read([[2, 1, 1]]));
        Assert.Throws<MalformedPayloadException>(() => Read([[1, 1, 2, 0, 0, 0, 0, 0]]));
        foreach (var i in Enumerable.Range(0, blocks.Count))
        {
            for (var length = 0; length < blocks[i].Length; length++)
            {
                Assert.Throws<MalformedPayloadException>(() => Read([.. blocks.Take(i), blocks[i][..length], .. blocks.Skip(i + 1)]));
            }
        }
    }

    [Fact]
    public void Records_of_before_a_checkpoint_change_nothing_and_those_behind_it_do()
    {
        var old = Item.Of("k1"u8.ToArray(), StampOf(5), "old"u8.ToArray(), 0);
        var held = Item.Of("k1"u8.ToArray(), StampOf(7), "held"u8.ToArray(), 0);
        var later = Item.Of("k1"u8.ToArray(), StampOf(8), "later"u8.ToArray(), 0);
        var recovery = Read(Blocks(Checkpoint(held), 64));
        recovery.Apply(new RegisterRecord.Milestone(MilestoneKind.Opened, Milestones.Opened, 300, Milestones.Opened));
        recovery.Apply(new RegisterRecord.Held(Milestones.Opened, old));
        Assert.Equal(StampOf(7), recovery.Overlay.StampOf("k1"u8));
        recovery.Apply(new RegisterRecord.Held(Milestones.Opened, later));
        Assert.Equal(StampOf(8), recovery.Overlay.StampOf("k1"u8));
        recovery.Apply(new RegisterRecord.Milestone(MilestoneKind.Ended, Milestones.Opened, 400));
        Assert.Equal(0, recovery.Overlay.Count);
    }

    [Fact]
    public void A_writer_of_records_gives_the_same_bytes_with_one_buffer()
    {
        var writer = new RegisterRecordWriter();
        for (var i = 0; i < 200; i++)
        {
            RegisterRecord[] records = [
                new RegisterRecord.Milestone(MilestoneKind.Sealed, Milestones.Opened, (ulong)i),
                new RegisterRecord.Held(Milestones.Opened, Make(i))];
            Assert.Equal(RegisterRecordCodec.Encode(records), writer.Encode(records).ToArray());
        }
    }

    private static Stamp StampOf(ulong counter) => new(new Version(1, (uint)counter, 5, 7), Expired: false);

    // Values, tombstones and expired items. Some are longer than a usual block.
    private static Item Make(int i)
    {
        byte[] key = [.. "k"u8, (byte)(i >> 8), (byte)i];
        var item = Item.Of(key, StampOf((ulong)i + 1), new byte[i % 17 == 4 ? 3000 : i % 50], i % 3 == 0 ? 0 : 1000 + i);
        return (i % 5) switch { 0 => Item.Gone(key, item.Stamp), 1 => item.AsExpired(), _ => item };
    }

    private static RegisterCheckpoint Checkpoint(params Item[] items)
    {
        var overlay = new Overlay();
        foreach (var item in items)
        {
            Assert.True(overlay.Put(in item, 0));
        }

        return new RegisterCheckpoint(new PersistNumber(9), Milestones, overlay.Snapshot());
    }

    private static List<byte[]> Blocks(RegisterCheckpoint checkpoint, int maxBlockBytes)
    {
        var writer = new RegisterCheckpointWriter(checkpoint, maxBlockBytes);
        var blocks = new List<byte[]>();
        while (writer.TryWrite(out var block))
        {
            blocks.Add(block.ToArray());
        }

        return blocks;
    }

    private static RegisterRecovery Read(IEnumerable<byte[]> blocks)
    {
        var reader = new RegisterCheckpointReader();
        foreach (var block in blocks)
        {
            reader.Read(block);
        }

        return reader.Complete();
    }

    private static string Describe(IRecordView items)
    {
        var all = new List<Item>();
        Assert.True(Overlay.Read(items, [], int.MaxValue, int.MaxValue, all));
        return string.Join(
            '\n',
            all.Select(
                static item => $"{Convert.ToHexString(item.Key.Span)} {item.Stamp} {item.IsGone} "
                    + $"{item.ExpiresAtMs} {Convert.ToHexString(item.Value.Span)}"));
    }
}
