using System.Numerics;

namespace Flotilla.Topology.Tests;

public sealed class Crc32CTests
{
    [Fact]
    public void Bytes_of_any_length_have_the_checksum_that_results_from_adding_them_one_by_one()
    {
        var bytes = new byte[5000];
        new Random(1).NextBytes(bytes);
        const uint seed = 0x12345678;
        var crc = ~seed;
        for (var length = 0; length < bytes.Length; length++)
        {
            Assert.Equal(~crc, Crc32C.Compute(seed, bytes.AsSpan(0, length)));
            crc = BitOperations.Crc32C(crc, bytes[length]);
        }
    }
}
