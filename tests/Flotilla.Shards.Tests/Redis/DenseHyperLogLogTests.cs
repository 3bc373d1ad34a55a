using Flotilla.Redis.HyperLogLogs;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Redis;

/// <summary><c>PFADD</c> changes single registers of a dense value.</summary>
public sealed class DenseHyperLogLogTests
{
    [Fact]
    public void Replies_and_stored_bytes_are_those_of_unpacked_registers()
    {
        var unpacked = new HyperLogLog(new byte[HyperLogLog.Size]);
        var records = new PlainRecords();
        var fromRedis = HyperLogLogFormat.Write(unpacked.Registers, mustBeDense: true);
        fromRedis.AsSpan(8, 8).Fill(7); // Redis caches the count in the header.
        _ = records.Run(B("SET"), B("k"), fromRedis);
        for (var i = 0; i < 2000; i++)
        {
            ReadOnlyMemory<byte>[] elements = [.. Enumerable.Range(i % 1500 * 20, 21).Select(static number => B($"{number}"))];
            var hasChanged = false;
            foreach (var element in elements)
            {
                hasChanged |= unpacked.Add(element.Span);
            }

            Assert.Equal(B(hasChanged ? ":1\r\n" : ":0\r\n"), records.Run([B("PFADD"), B("k"), .. elements]).ToArray());
            Assert.True(records.TryFind(B("k"), out var stored));
            Assert.True(stored.Value.Span.SequenceEqual(HyperLogLogFormat.Write(unpacked.Registers, mustBeDense: true)));
        }
    }

    [Fact]
    public void A_register_is_read_and_written_without_the_registers_after_it()
    {
        var firstEightRegisters = new byte[16 + 6];
        HyperLogLogFormat.SetRank(firstEightRegisters, index: 5, rank: 51);
        Assert.Equal([0, 0, 0, 0, 0, 51, 0, 0], Enumerable.Range(0, 8).Select(i => HyperLogLogFormat.RankIn(firstEightRegisters, i)));
    }
}
