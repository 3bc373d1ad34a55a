using System.Text;
using Flotilla.Data.Cache;
using Flotilla.Testing.Records;

namespace Flotilla.Data.Tests;

/// <summary>The hints of the leaf index change no answer, and cost no record its place in the cache.</summary>
public sealed class LeafIndexTests
{
    private readonly CheckedSlabs _slabs = new();

    [Fact]
    public void Reads_find_the_current_records_while_leaves_split_merge_and_give_their_numbers_to_values()
    {
        var random = new Random(1);
        var cache = new RecordCache(_slabs);
        var model = new Dictionary<int, byte[]>();
        for (var step = 0; step < 20_000; step++)
        {
            var number = random.Next(400);
            if (random.Next(100) < (step / 2000 % 2 == 0 ? 20 : 60))
            {
                Assert.Equal(model.Remove(number), cache.Remove(Key(number)));
            }
            else
            {
                // A long value gets a page of its own.
                model[number] = new byte[random.Next(4) == 0 ? 1500 : random.Next(300)];
                random.NextBytes(model[number]);
                Write(cache, number, model[number], isInPlace: number % 10 == 0);
            }

            _ = cache.Evict();
            Assert.True(cache.Leaves.IsInUse);
            var read = random.Next(400);
            cache.Leaves.Announce(Key(read));
            cache.Leaves.LoadAnnounced();
            Assert.Equal(model.GetValueOrDefault(read), cache.Leaves.TryGet(Key(read), out var record) ? record.Value.ToArray() : null);
        }

        cache.EvictAll();
        Assert.Equal(0, _slabs.Taken);
    }

    [Fact]
    public void The_index_counts_as_cache_and_is_dropped_before_a_record_is_evicted()
    {
        const int records = 10_000;
        var cache = new RecordCache(_slabs);
        for (var number = 0; number < records; number++)
        {
            Write(cache, number, new byte[100], isInPlace: false);
        }

        _ = cache.Evict();
        var recordBytes = cache.CachedBytes;
        Assert.All(Enumerable.Range(0, records), number => Assert.True(cache.Leaves.TryGet(Key(number), out _)));
        Assert.InRange(cache.CachedBytes - recordBytes, 12 * records, 14 * records);

        cache.MaxBytes = recordBytes + records;
        _ = cache.Evict();
        Assert.True(cache.IsWhole);
        Assert.False(cache.Leaves.IsInUse);
        Assert.Equal(recordBytes, cache.CachedBytes);
    }

    private static byte[] Key(int number) => Encoding.ASCII.GetBytes($"key:{number:D6}");

    private static void Write(RecordCache cache, int number, byte[] value, bool isInPlace)
    {
        if (isInPlace)
        {
            cache.Rewrite(Key(number), value, default, expiresAtMs: 0, spareBytes: 100);
        }
        else
        {
            cache.Put(Key(number), value, default, expiresAtMs: 0);
        }
    }
}
