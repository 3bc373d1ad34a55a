using Flotilla.Testing.Records;

namespace Flotilla.Data.Tests;

/// <summary>What a checkpoint writes of a cache's changes.</summary>
public sealed class CheckpointTests
{
    private static readonly Version First = new(1, 0, 1, 0);

    [Fact]
    public void It_has_the_last_change_of_keys_that_differ_only_in_their_length_or_their_last_byte()
    {
        var random = new Random(1);
        var cache = new CachedRecords(long.MaxValue).Cache;
        var expected = new SortedDictionary<string, ulong>(StringComparer.Ordinal);
        for (var step = 1UL; step <= 2000; step++)
        {
            var key = new byte[random.Next(1, 50)];
            key[^1] = (byte)random.Next(10);
            cache.Put(key, [], First with { Counter = step }, 0);
            expected[Convert.ToHexString(key)] = step;
        }

        var changes = cache.TakeCheckpoint().Changes;

        Assert.Equal(expected.Keys, changes.Select(static change => Convert.ToHexString(change.Key)), StringComparer.Ordinal);
        Assert.Equal(expected.Values, changes.Select(static change => change.Record.Version.Counter));
    }

    [Fact]
    public void Its_estimated_size_counts_an_overwritten_record_once()
    {
        var cache = new CachedRecords(long.MaxValue).Cache;
        for (var i = 0; i < 1000; i++)
        {
            cache.Put("key"u8, new byte[500], First, 0);
        }

        Assert.InRange(cache.FileBytes, 500, 1000);
    }

    [Fact]
    public void Its_estimated_size_counts_removals_although_no_record_is_left()
    {
        var cache = new CachedRecords(long.MaxValue).Cache;
        for (var i = 0L; i < 1000; i++)
        {
            cache.Put(BitConverter.GetBytes(i), new byte[500], First, 0);
            cache.Remove(BitConverter.GetBytes(i));
        }

        Assert.InRange(cache.FileBytes, 1000 * sizeof(long), 1000 * 100);
    }
}
