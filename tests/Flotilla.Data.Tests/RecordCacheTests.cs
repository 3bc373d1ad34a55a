using Flotilla.Data.Cache;
using Flotilla.Testing.Records;

namespace Flotilla.Data.Tests;

/// <summary>A cache answers as a plain tree does, or says that it must ask the disk.</summary>
public sealed class RecordCacheTests
{
    private static readonly byte[] Letters = [0, 1, 97, 255];

    [Theory, Slow]
    [InlineData(0)]
    [InlineData(300)]
    [InlineData(3000)]
    [InlineData(long.MaxValue)]
    [Trait("Hazard", "73")]
    public void Late_reads_lost_checkpoints_and_evictions_change_no_answer(long maxBytes)
    {
        var answers = 0;
        for (var seed = 0; seed < 8; seed++)
        {
            var (random, records, model) = (new Random(seed), new CachedRecords(maxBytes), new BTree());
            var (cache, later) = (records.Cache, new List<Action>());
            var key = Key(random);
            for (var step = 1UL; step < 3000; step++)
            {
                key = random.Next(4) == 0 ? Key(random) : key;
                answers += Use(random, cache, model, key, new Version(1, 0, step, 0));
                Assert.Equal((model.Count, model.Bytes), (cache.Count, cache.Bytes));
                if (random.Next(10) == 0)
                {
                    Assert.Equal(RecordLines.Of(model, [], key), RecordLines.Of(records.All(), [], key));
                    Assert.Equal(Line(model, key), Line(records.All(), key));
                    var checkpoint = records.Store.TakeCheckpoint();
                    records.Write(checkpoint);
                    later.Add(checkpoint.Committed);
                }

                later.AddRange(ReadsOf(cache).Select(read => (Action)(() =>
                {
                    records.Execute(read);
                    later.Add(() => cache.Fill(read));
                })));
                cache.Evict();
                while (later.Count > 0 && random.Next(5) < 3)
                {
                    var action = later[random.Next(later.Count)];
                    later.Remove(action);
                    action();
                }
            }

            cache.Validate();
        }

        Assert.InRange(answers, 2000, int.MaxValue);
    }

    [Fact]
    public void An_unknown_key_is_never_taken_for_missing()
    {
        var cache = new RecordCache(new CheckedSlabs(), count: 1, bytes: 2);
        Assert.Throws<InvalidOperationException>(() => cache.TryGet("k"u8, out _));
        Assert.Throws<InvalidOperationException>(() => cache.Remove("k"u8));
        Assert.Throws<InvalidOperationException>(() => cache.Put("k"u8, "v"u8, default, 0));
        Assert.False(cache.Fetch("k"u8) || cache.Fetch("k"u8));
        var unanswered = Assert.Single(ReadsOf(cache));
        Assert.Throws<InvalidOperationException>(() => cache.Fill(unanswered));
        Assert.False(cache.Fetch("k"u8));
    }

    [Fact]
    public void A_cache_without_space_still_gives_a_caller_all_that_it_needs_together()
    {
        var records = Filled(100, maxBytes: 0);
        while (RecordLines.Of(records.Cache, [], []) is null)
        {
            Assert.Equal(1, records.Serve());
        }

        Assert.True(records.Cache.IsWhole);
        Assert.Equal(100, RecordLines.Of(records.Cache, [], [])!.Count);
        records.Serve();
        Assert.Equal(0, records.Cache.CachedBytes);

        ReadOnlyMemory<byte>[] keys = [Key(7), Key(70), Key(700)];
        Assert.False(records.Cache.Fetch(keys));
        foreach (var read in ReadsOf(records.Cache))
        {
            Assert.False(records.Cache.Fetch(keys));
            records.Cache.Evict();
            records.Execute(read);
            records.Cache.Fill(read);
        }

        Assert.True(records.Cache.Fetch(keys));
    }

    [Fact]
    public void Reads_of_cold_and_missing_keys_stay_within_the_limit_and_displace_few_hot_records()
    {
        var (records, random, hotMisses) = (Filled(10_000, maxBytes: 100_000), new Random(1), 0);
        for (var i = 0; i < 10_000; i++)
        {
            hotMisses += records.Cache.Fetch(Key(100 * random.Next(100))) ? 0 : 1;
            _ = records.Cache.Fetch(Key(random.Next(20_000)));
            records.Serve();
            Assert.InRange(records.Cache.CachedBytes, 0, 100_500);
        }

        Assert.InRange(hotMisses, 1, 500);
    }

    [Fact]
    public void Rising_keys_need_no_read_however_much_is_evicted()
    {
        var records = new CachedRecords(100_000);
        for (var number = 0; number < 5000; number++)
        {
            Assert.True(records.Cache.Fetch(Key(number)));
            records.Cache.Put(Key(number), new byte[100], default, 0);
            records.Cache.Evict();
        }

        Assert.InRange(records.Cache.CachedBytes, 0, 101_000);
        var known = Enumerable.Range(0, 5000).Where(number => records.Cache.Knows(Key(number)));
        Assert.All(known, number => Assert.True(records.Cache.TryGet(Key(number), out _)));
    }

    [Fact]
    public void An_empty_cache_with_little_space_does_not_warm_up_without_end()
    {
        for (var maxBytes = 0; maxBytes < 100; maxBytes++)
        {
            var cache = new RecordCache(new CheckedSlabs()) { MaxBytes = maxBytes };
            cache.Evict();
            cache.WarmUp();
            Assert.Empty(ReadsOf(cache));
        }
    }

    [Fact]
    public void A_checkpoint_sorts_keys_with_nested_prefixes()
    {
        var (random, records, model) = (new Random(1), new CachedRecords(long.MaxValue), new BTree());
        for (var step = 1UL; step < 2000; step++)
        {
            byte[] key = [.. Enumerable.Range(0, random.Next(1, 8)).SelectMany(_ => Enumerable.Repeat((byte)random.Next(2), 9))];
            records.Cache.Put(key, [], new Version(1, 0, step, 0), 0);
            model.Put(key, [], new Version(1, 0, step, 0), 0);
        }

        Assert.Equal(RecordLines.Of(model, [], []), RecordLines.Of(records.All(), [], []));
    }

    [Fact]
    public void A_hanging_disk_gets_a_limited_number_of_reads()
    {
        var cache = new RecordCache(new CheckedSlabs(), count: 1, bytes: 2);
        Assert.DoesNotContain(Enumerable.Range(0, 2 * PendingReads.MaxReads), i => cache.Fetch(Key(i)));
        Assert.Equal(PendingReads.MaxReads, ReadsOf(cache).Count);
    }

    [Fact]
    public void The_longest_key_is_found_and_longer_ones_are_missing()
    {
        var (records, longest, longer) = (new CachedRecords(0), new byte[RecordCache.MaxKeyBytes], new byte[1 << 20]);
        records.Cache.Put(longest, "v"u8, default, 0);
        foreach (var (prefix, from, count) in new[] { (longest, longest, 1), ([], longer, 0), (longer, [], 0) })
        {
            do
            {
                records.Serve();
            }
            while (RecordLines.Of(records.Cache, prefix, from) is null);
            Assert.Equal(count, RecordLines.Of(records.Cache, prefix, from)!.Count);
        }

        Assert.True(records.Cache.Fetch(longer) && !records.Cache.TryGet(longer, out _));
    }

    [Fact]
    public void A_long_value_that_is_rewritten_waits_for_its_checkpoint_only_once()
    {
        var records = new CachedRecords(0);
        for (var length = 10_000; length < 10_100; length++)
        {
            records.Cache.Put("k"u8, new byte[length], default, 0);
        }

        Assert.InRange(records.Cache.UnwrittenBytes, 10_000, 20_000);
        records.Serve();
        Assert.Equal((true, 10_099, 0L), (records.All().TryGet("k"u8, out var last), last.Value.Length, records.Cache.UnwrittenBytes));
    }

    [Fact]
    public void Rewrites_of_a_growing_value_leave_few_changes()
    {
        var records = new CachedRecords(0);
        for (var length = 0; length < 10_000; length++)
        {
            records.Cache.Rewrite("k"u8, new byte[length], default, 0, spareBytes: 64 + (length / 4));
        }

        Assert.InRange(records.Cache.UnwrittenBytes, 10_000, 70_000);
        records.Serve();
        Assert.Equal((true, 9999), (records.All().TryGet("k"u8, out var last), last.Value.Length));
    }

    [Fact]
    public void A_rewrite_does_not_reach_a_checkpoint_that_has_begun()
    {
        var cache = new RecordCache(new CheckedSlabs());
        cache.Rewrite("k"u8, "first"u8, default, 0, spareBytes: 0);
        var begun = cache.TakeCheckpoint();

        cache.Rewrite("k"u8, "later"u8, default, 0, spareBytes: 0);

        Assert.Equal("first"u8, Assert.Single(begun.Changes).Record.Value.Span);
    }

    [Fact]
    public void After_a_checkpoint_the_tree_gets_the_rewritten_records_a_few_at_a_time()
    {
        var cache = new RecordCache(new CheckedSlabs());
        for (var i = 0; i < 1000; i++)
        {
            cache.Rewrite(Key(i), [], default, 0, spareBytes: 500);
            cache.Rewrite(Key(i), new byte[400], default, 0, spareBytes: 0);
        }

        Assert.True(cache.Evict());
        var expected = RecordLines.Of(cache);
        cache.Committed(cache.TakeCheckpoint());

        Assert.False(cache.Evict());
        while (!cache.Evict())
        {
            Assert.Equal(expected, RecordLines.Of(cache));
        }

        Assert.Equal(expected, RecordLines.Of(cache));
        Assert.InRange(cache.CachedBytes, 400_000, 800_000);
    }

    [Fact]
    public void The_tree_gets_the_rewritten_records_faster_than_new_ones_are_rewritten()
    {
        var cache = new RecordCache(new CheckedSlabs());
        var keys = 0;
        for (var checkpoint = 0; checkpoint < 5; checkpoint++)
        {
            var isWrittenBack = false;
            for (var flush = 0; flush < 4; flush++)
            {
                for (var i = 0; i < 600; i++)
                {
                    cache.Rewrite(BitConverter.GetBytes(keys++), "v"u8, default, 0, spareBytes: 0);
                }

                isWrittenBack = cache.Evict();
            }

            Assert.True(isWrittenBack);
            cache.Committed(cache.TakeCheckpoint());
        }
    }

    [Fact]
    public void A_record_may_be_rewritten_with_a_part_of_its_own_value()
    {
        var cache = new RecordCache(new CheckedSlabs());
        cache.Rewrite("k"u8, "abcdef"u8, default, 0, spareBytes: 20);
        cache.TryGet("k"u8, out var old);

        cache.Rewrite("k"u8, old.Value.Span[..4], default, expiresAtMs: 1_000_000, spareBytes: 0);

        cache.TryGet("k"u8, out var rewritten);
        Assert.Equal("abcd"u8, rewritten.Value.Span);
    }

    // Returns the number of answers.
    private static int Use(Random random, RecordCache cache, BTree model, byte[] key, Version version)
    {
        var kind = random.Next(7);
        if (kind == 0)
        {
            var (prefix, from) = (key[..^1], random.Next(2) == 0 ? [] : Key(random));
            var lines = RecordLines.Of(cache, prefix, from);
            Assert.True(lines is null || lines.SequenceEqual(RecordLines.Of(model, prefix, from)!, StringComparer.Ordinal));
            return lines is null ? 0 : 1;
        }

        var isBlindWrite = kind is 1 or 2 && random.Next(3) > 0;
        if (!(isBlindWrite ? cache.FetchForWrite(key) : cache.Fetch(key)))
        {
            return 0;
        }

        Assert.Equal(Line(model, key), Line(cache, key));
        if (kind == 1)
        {
            Assert.Equal(model.Remove(key), cache.Remove(key));
        }
        else if (kind < 6)
        {
            var length = random.Next(200) switch { 0 => Record.LongBytes, < 10 => random.Next(3000), _ => random.Next(30) };
            var value = random.GetItems(Letters, length);
            var record = new Record(key, value, version, random.Next(3));
            model.Put(record);
            if (kind == 2 || length == Record.LongBytes)
            {
                cache.Put(record);
            }
            else
            {
                cache.Rewrite(key, value, version, record.ExpiresAtMs, spareBytes: 20);
            }
        }

        Assert.Equal(Line(model, key), Line(cache, key));
        return 1;
    }

    private static CachedRecords Filled(int count, long maxBytes)
    {
        var records = new CachedRecords(maxBytes);
        for (var i = 0; i < count; i++)
        {
            records.Cache.Put(Key(i), new byte[50], default, 0);
        }

        records.Serve();
        return records;
    }

    // Some differ only behind their first eight bytes.
    private static byte[] Key(Random random) => [.. new byte[random.Next(2) * 9], .. random.GetItems(Letters, 1 + random.Next(3))];

    private static byte[] Key(int number) => [(byte)(number >> 8), (byte)number];

    private static List<RecordRead> ReadsOf(RecordCache cache)
    {
        var reads = new List<RecordRead>();
        cache.TakeReads(reads);
        return reads;
    }

    private static string? Line(IRecordView view, byte[] key) => view.TryGet(key, out var record) ? RecordLines.Of(record) : null;
}
