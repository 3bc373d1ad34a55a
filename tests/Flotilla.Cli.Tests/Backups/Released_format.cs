using Flotilla.Topology;
using Flotilla.Wire.Backups;
using Flotilla.Wire.Log;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>A file of format 2 gives back its records. A damaged one is refused with the position of the damage.</summary>
public sealed class Released_format
{
    private static readonly string Large = new('x', 700_000);

    [Fact]
    public async Task What_was_written_is_read_again()
    {
        var path = Samples.Write(1000,
            [Samples.Put("a", "1"), Samples.Put("b", Large), Samples.Put("c", "3", ttlMs: 5000)],
            [],
            [Samples.Put("d", "")]);
        var (summary, records) = await Samples.ReadAsync(path);
        Assert.Equal(
            (3, 4, new FileInfo(path).Length, "0000000000001234", "2023-11-14T22:13:20.000Z"),
            (summary.Shards, summary.Records, summary.Bytes, summary.ClusterId, summary.BegunAt));
        Assert.Equal(("1", 0L), records["a"]);
        Assert.Equal((Large, 0L), records["b"]);
        Assert.Equal(("3", 6000L), records["c"]);
        Assert.Equal(("", 0L), records["d"]);
        Assert.Equal([path], Directory.GetFiles(Path.GetDirectoryName(path)!));
    }

    [Fact]
    public async Task The_content_digest_depends_on_records_alone()
    {
        var one = await Samples.ReadAsync(Samples.Write(1000, [Samples.Put("a", "1"), Samples.Put("b", "2")]));
        var two = await Samples.ReadAsync(Samples.Write(9000, [Samples.Put("b", "0"), Samples.Put("b", "2")], [Samples.Put("a", "1")]));
        var other = await Samples.ReadAsync(Samples.Write(1000, [Samples.Put("a", "12"), Samples.Put("b", "")]));
        Assert.Equal(one.Summary.Content, two.Summary.Content);
        Assert.NotEqual(one.Summary.Content, other.Summary.Content);
    }

    [Fact, Slow]
    public async Task Every_flipped_bit_is_noticed_and_its_frame_named()
    {
        var bytes = await File.ReadAllBytesAsync(
            Samples.Write(1000, [Samples.Put("a", "1")], [Samples.Put("b", "2")]),
            TestContext.Current.CancellationToken);
        var begins = await FramesOfAsync(bytes);

        // The soak flips all bits. Steps of 7 hit every byte, and each place in a byte in turn.
        for (var bit = 0; bit < bytes.Length * 8; bit += Soak.IsOn ? 1 : 7)
        {
            bytes[bit / 8] ^= (byte)(1 << (bit % 8));
            var damage = await Assert.ThrowsAsync<BackupDamagedException>(() => Samples.ReadAsync(new MemoryStream(bytes)));
            Assert.Equal(begins.Last(b => b <= bit / 8), damage.Offset);
            bytes[bit / 8] ^= (byte)(1 << (bit % 8));
        }

        await Samples.ReadAsync(new MemoryStream(bytes));
    }

    [Fact]
    public async Task A_truncated_file_is_noticed_wherever_it_ends_and_so_is_a_longer_one()
    {
        var bytes = await File.ReadAllBytesAsync(Samples.Write(1000, [Samples.Put("a", "1")], []), TestContext.Current.CancellationToken);
        for (var length = 0; length < bytes.Length; length++)
        {
            var damage = await Assert.ThrowsAsync<BackupDamagedException>(() => Samples.ReadAsync(new MemoryStream(bytes[..length])));
            Assert.InRange(damage.Offset, 0, length);
        }

        var longer = await Assert.ThrowsAsync<BackupDamagedException>(() => Samples.ReadAsync(new MemoryStream([.. bytes, 0])));
        Assert.Equal(bytes.Length, longer.Offset);
    }

    [Fact]
    public async Task Frames_that_are_missing_doubled_or_in_another_order_are_noticed()
    {
        var bytes = await File.ReadAllBytesAsync(
            Samples.Write(1000, [Samples.Put("a", "1")], [Samples.Put("b", "2")]),
            TestContext.Current.CancellationToken);
        var begins = await FramesOfAsync(bytes);
        for (var i = 1; i + 1 < begins.Count; i++)
        {
            byte[] before = bytes[..begins[i]], frame = bytes[begins[i]..begins[i + 1]], after = bytes[begins[i + 1]..];
            await Assert.ThrowsAsync<BackupDamagedException>(() => Samples.ReadAsync(new MemoryStream([.. before, .. after])));
            await Assert.ThrowsAsync<BackupDamagedException>(
                () => Samples.ReadAsync(new MemoryStream([.. before, .. frame, .. frame, .. after])));
            if (i + 2 < begins.Count)
            {
                byte[] next = bytes[begins[i + 1]..begins[i + 2]], rest = bytes[begins[i + 2]..];
                await Assert.ThrowsAsync<BackupDamagedException>(
                    () => Samples.ReadAsync(new MemoryStream([.. before, .. next, .. frame, .. rest])));
            }
        }
    }

    private static async Task<List<int>> FramesOfAsync(byte[] bytes)
    {
        var begins = new List<int> { 0 };
        var stream = new MemoryStream(bytes) { Position = BackupFormat.Magic.Length };
        var frames = new BackupFrameReader(stream, Crc32C.Compute(0, BackupFormat.Magic), BackupFormat.Magic.Length);
        while (await frames.ReadAsync(TestContext.Current.CancellationToken) is { } frame)
        {
            begins.Add((int)frame.Offset);
        }

        return begins;
    }
}
