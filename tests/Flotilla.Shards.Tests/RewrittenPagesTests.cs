using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Testing.Records;
using Flotilla.Topology;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests;

public sealed class RewrittenPagesTests
{
    [Theory]
    [InlineData(4, 10)]
    [InlineData(250, 3000)]
    public void Rewriting_changes_no_record_count_or_checksum(int names, int stepsOfEntry)
    {
        var direct = new ChecksummedStore(new BTree(), 0);
        var rewriting = new ChecksummedStore(new RecordCache(new CheckedSlabs()), 0);
        var random = new Random(1);
        for (var step = 1; step <= 6000; step++)
        {
            byte[] name = [.. "{redis:1}"u8, (byte)random.Next(names)];
            var (key, expiresAtMs) = random.Next(2) == 0 ? (name, random.Next(2)) : (HiddenKeys.Of(HiddenKind.Page, name), 0);
            var record = new Record(key, new byte[random.Next(1, 50)], new Version(1, 0, (ulong)step, 0), expiresAtMs);
            Assert.Equal((direct.TryGet(key, out var one), one.Version), (rewriting.TryGet(key, out var other), other.Version));
            switch (random.Next(8))
            {
                case 0:
                    Assert.Equal(direct.Remove(key), rewriting.Remove(key));
                    break;
                case 1:
                    direct.Put(record);
                    rewriting.Put(record);
                    break;
                case < 6 when HiddenRange.Contains(key):
                    direct.Put(record);
                    rewriting.RewritePage(key, record.Value.Span, record.Version, spareBytes: 20);
                    break;
                default:
                    direct.Put(record);
                    rewriting.Rewrite(key, record.Value.Span, record.Version, expiresAtMs, spareBytes: 20);
                    break;
            }

            if (step % stepsOfEntry == 0)
            {
                Assert.Equal(EndEntry(direct), EndEntry(rewriting));
            }
        }
    }

    [Fact]
    public void A_page_that_is_written_often_waits_for_the_checkpoint_once()
    {
        var cache = new RecordCache(new CheckedSlabs());
        var store = new ChecksummedStore(cache, 0);
        for (var entry = 0; entry < 100; entry++)
        {
            store.RewritePage(HiddenKeys.Of(HiddenKind.Page, "{a}"u8), new byte[900 + entry], default, spareBytes: 100);
        }

        Assert.InRange(cache.UnwrittenBytes, 1000, 1500);
        Assert.Equal(999, Assert.Single(cache.TakeCheckpoint().Changes).Record.Value.Length);
    }

    [Fact]
    public void A_long_element_that_moves_back_and_forth_does_not_fill_the_memory()
    {
        // The two replicas take checkpoints all the time, so a third one gets their entries.
        var cache = new RecordCache(new CheckedSlabs());
        var machine = new StateMachine(cache, Words.AllSlots, level: FormatLevel.Newest);
        var replicas = new TwoReplicas { Applied = (entry, _) => new EntryRun(machine).Begin(in entry, []) };
        replicas.Run($"RPUSH {{list}}a {new string('x', 50_000)}");
        for (var i = 0; i < 50; i++)
        {
            replicas.Run("RENAME {list}a {list}b");
            replicas.Run("RENAME {list}b {list}a");
        }

        Assert.InRange(cache.UnwrittenBytes, 50_000, 500_000);
    }

    [Fact]
    public void A_command_that_fails_after_it_has_changed_pages_leaves_them_as_they_were()
    {
        var replicas = new TwoReplicas { Limits = EntryLimits.Default with { CommandSteps = 400 } };
        for (var i = 0; i < 300; i++)
        {
            replicas.Run($"ZADD scores {i} member-{i}");
        }

        var before = RecordLines.Of(replicas.Warm.Store);
        var reply = replicas.Run("ZADD scores" + string.Concat(Enumerable.Range(0, 20).Select(static i => $" {i} new-{i}")));

        Assert.Contains("nothing was written", reply, StringComparison.Ordinal);
        Assert.Equal(before, RecordLines.Of(replicas.Warm.Store));
        Assert.Equal(":1", replicas.Run("ZADD scores 0 new-0"));
    }

    [Theory]
    [InlineData(ReplayRule.EditChecksums - 1)]
    [InlineData(ReplayRule.EditChecksums)]
    public void Replicas_that_compute_different_elements_of_the_same_length_get_different_checksums(int level)
    {
        Assert.Equal(ChecksumAfterIncrement(storedDigit: '5'), ChecksumAfterIncrement(storedDigit: '5'));
        Assert.NotEqual(ChecksumAfterIncrement(storedDigit: '5'), ChecksumAfterIncrement(storedDigit: '6'));

        ulong ChecksumAfterIncrement(char storedDigit)
        {
            var replicas = new TwoReplicas(level: level) { MaxValueBytes = 2000 };
            replicas.Run("HSET hash" + string.Concat(Enumerable.Range(0, 300).Select(static i => $" field-{i} some-text")));
            replicas.Run("HSET hash counter 55555");

            // The page changes behind the checksum's back, as it would through a fault of the memory.
            var tree = new BTree();
            var copier = new Copier(tree, (byte)storedDigit);
            replicas.Warm.Store.Visit([], ref copier);
            var machine = new StateMachine(tree, Words.AllSlots, level: level);
            var increment = RedisBatch.Of([Batches.ArgumentsOf("HINCRBY hash counter 1")], [], replicas.Head);
            var payload = CommandCodec.Encode(replicas.NowMs, [increment with { MaxValueBytes = replicas.MaxValueBytes }]);
            new EntryRun(machine).Begin(new Entry(machine.LastApplied.Next, new Term(1), EntryKind.Command, payload), results: null);
            return machine.Store.Checksum;
        }
    }

    private static object EndEntry(ChecksummedStore store)
    {
        store.EndEntry(default, 0, counts: true);
        var records = string.Join('\n', RecordLines.Of(store)!);
        return (records, store.Checksum, store.Counts.Hidden, store.Counts.Databases.Total, store.Counts.BytesOf(Slot.Of("{redis:1}"u8)));
    }

    // Copies records, and replaces the first digit of the number 55555 in pages.
    private readonly struct Copier(BTree to, byte digit) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            var copy = value.ToArray();
            if (HiddenRange.Contains(key) && value.IndexOf("55555"u8) is >= 0 and var at)
            {
                copy[at] = digit;
            }

            to.Put(key, copy, version, expiresAtMs);
            return true;
        }
    }
}
