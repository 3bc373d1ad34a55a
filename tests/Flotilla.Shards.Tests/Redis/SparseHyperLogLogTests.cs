using Flotilla.Redis.HyperLogLogs;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Redis;

/// <summary><c>PFADD</c> changes the runs of a sparse value without decoding its registers.</summary>
public sealed class SparseHyperLogLogTests
{
    [Fact]
    public void Replies_and_stored_bytes_are_those_of_unpacked_registers_until_the_value_is_dense()
    {
        var random = new Random(1);
        var unpacked = new HyperLogLog(new byte[HyperLogLog.Size]);
        var records = new PlainRecords();
        var isDense = false;
        while (!isDense)
        {
            ReadOnlyMemory<byte>[] elements = [.. Enumerable.Range(0, random.Next(1, 6)).Select(_ => B($"{random.Next(3000)}"))];
            var hasChanged = false;
            foreach (var element in elements)
            {
                hasChanged |= unpacked.Add(element.Span);
            }

            Assert.Equal(B(hasChanged ? ":1\r\n" : ":0\r\n"), records.Run([B("PFADD"), B("k"), .. elements]).ToArray());
            Assert.True(records.TryFind(B("k"), out var stored));
            Assert.Equal(HyperLogLogFormat.Write(unpacked.Registers, mustBeDense: false), stored.Value.ToArray());
            isDense = HyperLogLogFormat.IsDense(stored.Value.Span);
        }
    }

    [Theory]
    [InlineData("7FFF", "80 00 88 7FFC")]
    [InlineData("00 00 7FFD", "80 00 88 7FFC")] // Redis may leave equal neighbours in separate runs.
    [InlineData("00 80 00 7FFC", "81 88 7FFC")]
    [InlineData("8A 7FFC", null)]
    public void A_register_gets_the_highest_of_its_ranks_and_joins_equal_neighbours(string runs, string? expected)
    {
        Assert.True(HyperLogLogFormat.TryRaiseSparse(ValueOf(runs), [(0, 1), (2, 2), (2, 3)], out var changed));

        Assert.Equal(expected is null ? null : ValueOf(expected), changed);
    }

    [Theory]
    [InlineData("")]
    [InlineData("7FFE")]
    [InlineData("7FFF 00")]
    [InlineData("00 7F")]
    public void Runs_that_do_not_add_up_to_all_registers_are_corrupt(string runs)
    {
        var records = new PlainRecords();
        _ = records.Run(B("SET"), B("k"), ValueOf(runs));

        Assert.True(records.Run(B("PFADD"), B("k"), B("a")).Span.StartsWith("-INVALIDOBJ"u8));
    }

    private static byte[] ValueOf(string runs) =>
        [.. "HYLL"u8, 1, .. new byte[10], 0x80, .. Convert.FromHexString(runs.Replace(" ", "", StringComparison.Ordinal))];
}
