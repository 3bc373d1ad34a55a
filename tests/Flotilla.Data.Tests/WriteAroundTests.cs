using Flotilla.Data.Cache;
using Flotilla.Testing.Records;

namespace Flotilla.Data.Tests;

/// <summary>Blind writes of uncached keys bypass a cache that is too small for all records.</summary>
public sealed class WriteAroundTests
{
    private const int Stored = 10_000;
    private const int ValueBytes = 50;

    private readonly CachedRecords _records = new(maxBytes: 100_000);

    public WriteAroundTests()
    {
        // The odd keys are missing.
        for (var i = 0; i < Stored; i++)
        {
            Cache.Put(Key(2 * i), new byte[ValueBytes], default, 0);
        }

        _records.Serve();
    }

    private RecordCache Cache => _records.Cache;

    [Fact]
    public void Writes_of_uncached_keys_leave_the_cache_as_it_is_and_keep_the_totals_exact()
    {
        var cachedBefore = CachedKeys();
        var lengths = Enumerable.Range(0, Stored).ToDictionary(static i => 2 * i, static _ => ValueBytes);
        foreach (var keys in Enumerable.Range(0, 2 * Stored).Except(cachedBefore).Chunk(100))
        {
            foreach (var i in keys)
            {
                FetchForWrite(i);
                if (i % 3 == 0)
                {
                    Assert.Equal(lengths.Remove(i), Cache.Remove(Key(i)));
                }
                else
                {
                    lengths[i] = i % 200;
                    Cache.Put(Key(i), new byte[lengths[i]], default, 0);
                }
            }

            _records.Serve();
        }

        Assert.Equal(cachedBefore, CachedKeys());
        Assert.Equal((lengths.Count, lengths.Values.Sum() + (2 * lengths.Count)), (Cache.Count, Cache.Bytes));
        Assert.Equal(lengths.Count, RecordLines.Of(_records.All())!.Count);
    }

    [Fact]
    public void A_key_that_is_written_again_before_its_checkpoint_is_cached()
    {
        FetchForWrite(2);
        Cache.Put(Key(2), "first"u8, default, 0);
        Assert.False(Cache.Knows(Key(2)));
        Assert.Equal("first"u8, ValueOf(2));
        Cache.Evict();

        Assert.False(Cache.FetchForWrite(Key(2)));
        AnswerReads();

        Assert.True(Cache.Knows(Key(2)));
        Assert.Equal("first"u8, ValueOf(2));
    }

    [Fact]
    public void A_write_and_a_read_of_one_key_share_a_disk_read_that_fills_the_cache()
    {
        Assert.False(Cache.FetchForWrite(Key(2)));
        Assert.False(Cache.Fetch(Key(2)));
        Assert.False(Cache.FetchForWrite(Key(2)));

        AnswerReads();

        Assert.True(Cache.Knows(Key(2)));
    }

    [Fact]
    public void A_removal_of_a_missing_key_leaves_nothing_behind()
    {
        FetchForWrite(3);
        Assert.False(Cache.Remove(Key(3)));

        Cache.Evict();

        Assert.False(Cache.FetchForWrite(Key(3)));
    }

    [Fact]
    public void A_record_that_was_fetched_for_a_write_does_not_outlive_another_write()
    {
        FetchForWrite(2);
        Assert.False(Cache.Fetch(Key(2)));
        AnswerReads();
        Cache.Rewrite(Key(2), "rewritten"u8, default, 0, spareBytes: 0);
        Cache.MaxBytes = 0;
        Cache.Evict();

        Assert.False(Cache.FetchForWrite(Key(2)));
        AnswerReads();

        Assert.Equal("rewritten"u8, ValueOf(2));
    }

    [Fact]
    public void Records_whose_writes_never_come_take_limited_memory_and_go_after_two_checkpoints()
    {
        var keys = Enumerable.Range(0, 1000).Where(i => !Cache.FetchForWrite(Key(i))).ToList();
        AnswerReads();

        var waiting = keys.FindAll(i => !Cache.Knows(Key(i)));
        Assert.InRange(waiting.Count, 50, 150);
        _ = Cache.TakeCheckpoint();
        Assert.All(waiting, i => Assert.True(Cache.FetchForWrite(Key(i))));
        _ = Cache.TakeCheckpoint();
        Assert.All(waiting, i => Assert.False(Cache.FetchForWrite(Key(i))));
    }

    [Fact]
    public void A_cache_that_has_capacity_for_all_records_keeps_what_is_written()
    {
        Cache.MaxBytes = long.MaxValue;

        Assert.False(Cache.FetchForWrite(Key(2)));
        AnswerReads();

        Assert.True(Cache.Knows(Key(2)));
    }

    private static byte[] Key(int number) => [(byte)(number >> 8), (byte)number];

    private List<int> CachedKeys() => [.. Enumerable.Range(0, 2 * Stored).Where(i => Cache.Knows(Key(i)))];

    private ReadOnlySpan<byte> ValueOf(int number) => Cache.TryGet(Key(number), out var record) ? record.Value.Span : [];

    private void FetchForWrite(int number)
    {
        while (!Cache.FetchForWrite(Key(number)))
        {
            Cache.Evict();
            AnswerReads();
        }
    }

    private void AnswerReads()
    {
        var reads = new List<RecordRead>();
        Cache.TakeReads(reads);
        foreach (var read in reads)
        {
            _records.Execute(read);
            Cache.Fill(read);
        }
    }
}
