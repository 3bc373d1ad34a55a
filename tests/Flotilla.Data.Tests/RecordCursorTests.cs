using Flotilla.Data.Cache;
using Flotilla.Testing.Records;

namespace Flotilla.Data.Tests;

/// <summary>A cursor shows the present records, although it reads them past the cache.</summary>
[Trait("Hazard", "73")]
public sealed class RecordCursorTests
{
    private static readonly RecordSelection Even = new(static key => key[^1] % 2 == 0, HasValues: true);

    [Theory]
    [InlineData(0, true), InlineData(8000, true), InlineData(8000, false)]
    public void Writes_late_reads_and_checkpoints_between_its_steps_are_all_seen(long cacheBytes, bool hasValues)
    {
        var random = new Random(1);
        var records = new CachedRecords(cacheBytes);
        var model = new BTree();
        var cursor = new RecordCursor(records.Cache, Even with { HasValues = hasValues });
        var later = new List<Action>();
        var scans = 0;
        byte[] from = [];
        records.Store.EvictAll();
        for (var step = 1UL; step < 20_000; step++)
        {
            Change(random, records.Cache, model, step);
            UseDisk(random, records, later);
            var seen = new Lines(hasValues, limit: random.Next(1, 4), end: null);
            var next = cursor.VisitKnown(from, ref seen) ?? seen.Next;
            var expected = new Lines(hasValues: true, int.MaxValue, next);
            model.Visit(from, ref expected);
            Assert.Equal(expected.Found, seen.Found);
            scans += next is null ? 1 : 0;
            from = next ?? [];
        }

        Assert.InRange(scans, 50, int.MaxValue);
        Assert.Equal((model.Count, model.Bytes, 0), (records.Cache.Count, records.Cache.Bytes, records.Cache.CachedBytes));
    }

    [Fact]
    public void Many_unwritten_changes_come_in_several_steps()
    {
        var records = new CachedRecords(1 << 20);
        records.Store.EvictAll();
        for (var number = 0; number < 10_000; number++)
        {
            records.Cache.Insert(Key(number), [], default, 0);
        }

        var cursor = new RecordCursor(records.Cache, Even);
        var steps = new List<int>();
        for (byte[]? from = []; from is not null;)
        {
            var seen = new Lines(hasValues: true, int.MaxValue, end: null);
            from = cursor.VisitKnown(from, ref seen);
            steps.Add(seen.Found.Count);
            AnswerReads(records);
        }

        Assert.Equal((5000, 1024), (steps.Sum(), steps.Max()));
    }

    [Fact]
    public void Inserts_that_bypass_a_full_cache_displace_nothing_and_are_all_stored()
    {
        var records = new CachedRecords(100_000);
        for (var number = 0; number < 1000; number++)
        {
            records.Cache.Put(Key(number), new byte[100], default, 0);
            records.Cache.Evict();
        }

        var cachedBytes = records.Cache.CachedBytes;
        for (var number = 1000; number < 3000; number++)
        {
            records.Cache.Bypass(Key(number));
            records.Cache.Insert(Key(number), new byte[100], default, 0);
        }

        Assert.InRange(records.Cache.CachedBytes, 0, cachedBytes + 1000);
        Assert.False(records.Cache.Knows(Key(2999)));
        Assert.All(Enumerable.Range(0, 3000), number => Assert.True(records.All().TryGet(Key(number), out _)));
    }

    [Theory]
    [InlineData(1 << 20, false), InlineData(1000, true)]
    public void Nothing_bypasses_a_cache_in_which_all_fits_or_for_which_a_caller_waits(long cacheBytes, bool waits)
    {
        var records = new CachedRecords(cacheBytes);
        records.Cache.MaxBytes = cacheBytes;
        records.Cache.Put(Key(1), new byte[2000], default, 0);
        records.Store.EvictAll();
        records.Cache.KnowMissing(Key(2));
        records.Cache.Keep(waits ? [Key(2)] : []);

        records.Cache.Bypass(Key(2));

        Assert.True(records.Cache.Knows(Key(2)));
    }

    [Fact]
    public void A_rewrite_that_takes_the_place_of_a_seen_change_is_seen()
    {
        var records = new CachedRecords(1 << 20);
        records.Cache.Rewrite(Key(2), new byte[10], new Version(1, 0, 1, 0), 0, spareBytes: 10);
        records.Store.EvictAll();
        var cursor = new RecordCursor(records.Cache, Even);
        var seen = new Lines(hasValues: true, limit: 0, end: null);
        Assert.NotNull(cursor.VisitKnown([], ref seen));
        AnswerReads(records);
        cursor.VisitKnown([], ref seen);

        Assert.False(records.Cache.Fetch(Key(2)));
        AnswerReads(records);
        records.Cache.Rewrite(Key(2), new byte[20], new Version(1, 0, 2, 0), 0, spareBytes: 0);
        seen = new Lines(hasValues: true, int.MaxValue, end: null);
        cursor.VisitKnown([], ref seen);

        Assert.Equal([$"0002 20 {new Version(1, 0, 2, 0)}"], seen.Found);
    }

    private static void Change(Random random, RecordCache cache, BTree model, ulong step)
    {
        var key = Key(random.Next(60));
        if (model.TryGet(key, out var old))
        {
            cache.RemoveUnread(key, old.Value.Length);
            model.Remove(key);
        }

        if (random.Next(4) > 0)
        {
            var value = new byte[random.Next(20) == 0 ? 3000 : random.Next(30)];
            cache.Insert(key, value, new Version(1, 0, step, 0), 0);
            model.Put(key, value, new Version(1, 0, step, 0), 0);
        }
    }

    private static void UseDisk(Random random, CachedRecords records, List<Action> later)
    {
        if (random.Next(8) == 0)
        {
            var checkpoint = records.Store.TakeCheckpoint();
            records.Write(checkpoint);
            later.Add(checkpoint.Committed);
        }

        foreach (var read in ReadsOf(records))
        {
            later.Add(() =>
            {
                records.Execute(read);
                later.Add(() => records.Cache.Fill(read));
            });
        }

        while (later.Count > 0 && random.Next(5) < 3)
        {
            var action = later[random.Next(later.Count)];
            later.Remove(action);
            action();
        }
    }

    private static void AnswerReads(CachedRecords records)
    {
        foreach (var read in ReadsOf(records))
        {
            records.Execute(read);
            records.Cache.Fill(read);
        }
    }

    private static List<RecordRead> ReadsOf(CachedRecords records)
    {
        var reads = new List<RecordRead>();
        records.Cache.TakeReads(reads);
        return reads;
    }

    private static byte[] Key(int number) => [(byte)(number >> 8), (byte)number];

    private struct Lines(bool hasValues, int limit, byte[]? end) : IRecordVisitor
    {
        public List<string> Found { get; } = [];

        public byte[]? Next { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (Found.Count == limit || (end is not null && key.SequenceCompareTo(end) >= 0))
            {
                Next = key.ToArray();
            }
            else if (Even.Has(key))
            {
                Found.Add($"{Convert.ToHexString(key)} {(hasValues ? value.Length : RecordSelection.LengthOf(value))} {version}");
            }

            return Next is null;
        }
    }
}
