using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;
using Flotilla.Testing.Records;

namespace Flotilla.Shards.Tests.Collections;

/// <summary>A replica that edits pages in place always has the records of a replica that edits copies.</summary>
public sealed class PageEditsTests
{
    private readonly RecordCache _cache = new(new CheckedSlabs());
    private readonly Random _random = new(1);

    [Theory]
    [InlineData(ReplayRule.EditChecksums - 1)]
    [InlineData(ReplayRule.EditChecksums)]
    public void Commands_that_split_merge_and_drop_pages_or_fail_give_the_same_records(int level)
    {
        var replicas = Start(level);
        replicas.MaxValueBytes = 2000; // A hash becomes a tree at this size, and one value again at three quarters of it.
        replicas.Limits = EntryLimits.Default with { CommandSteps = 400 };
        for (var i = 0; i < 1500; i++)
        {
            var grows = i % 500 < 300;
            _ = replicas.Run(Batches.ArgumentsOf(RandomCommand(grows)));
        }
    }

    [Fact]
    public void A_command_that_fails_after_it_has_edited_pages_is_undone()
    {
        var replicas = StartWithSet();
        replicas.Limits = EntryLimits.Default with { CommandSteps = 100 };

        // The first members are added before the search for a later one exceeds the limit.
        var reply = replicas.Run($"ZADD scores{Joined(6, static i => $" {i} new-{i}")}");

        Assert.Contains("nothing was written", reply, StringComparison.Ordinal);
    }

    [Fact]
    public void A_command_whose_reply_does_not_fit_is_undone()
    {
        var replicas = StartWithSet();

        var result = replicas.Apply(RedisBatch.Of([Batches.ArgumentsOf("ZADD scores 7 new")], [], replicas.Head with { ReplyBytes = 2 }));

        var notRun = CommandResult.Of(new Reason.NotRun(NotRunCause.NoSpaceForReply));
        Assert.Equal(Words.Printed(notRun), Words.Printed(Assert.Single(result)));
    }

    [Fact]
    public void A_checkpoint_keeps_the_pages_of_its_moment()
    {
        var replicas = StartWithSet();
        var checkpoint = _cache.TakeCheckpoint();
        var before = checkpoint.Changes.Select(static change => RecordLines.Of(change.Record)).ToList();

        replicas.Run("ZADD scores 7 new");
        replicas.Run("ZADD scores 8 new");

        Assert.Equal(before, checkpoint.Changes.Select(static change => RecordLines.Of(change.Record)), StringComparer.Ordinal);
    }

    [Fact]
    public void A_paused_transaction_shows_none_of_its_edits()
    {
        var replicas = StartWithSet(out var run);
        var before = RecordLines.Of(_cache);
        var commands = Array.ConvertAll(["ZADD scores 7 new", "ZADD scores 8 other"], Batches.ArgumentsOf);
        var transaction = RedisBatch.Of(commands, [], replicas.Head with { Form = BatchForm.Transaction }) with { MaxValueBytes = 1000 };
        var payload = CommandCodec.Encode(replicas.NowMs, [transaction]);

        var pause = run.Begin(new Entry(run.Machine.LastApplied.Next, replicas.Term, EntryKind.Command, payload), results: null, work: 1);

        Assert.Equal(Pause.ForOthers, pause);
        Assert.Equal(before, RecordLines.Of(_cache));
    }

    [Fact]
    public void An_edit_may_give_a_page_a_longer_version()
    {
        _cache.Rewrite("page"u8, "abcdef"u8, default, expiresAtMs: 0, spareBytes: 40);
        Assert.True(_cache.TryEdit("page"u8, out var buffer));
        var value = Enumerable.Range(0, buffer.Capacity).Select(static i => (byte)i).ToArray();
        var version = new Data.Version(uint.MaxValue, uint.MaxValue, ulong.MaxValue, ulong.MaxValue / 2);

        value.CopyTo(buffer.Span);
        _cache.CommitEdits(in buffer, value.Length, in version);

        Assert.True(_cache.TryGet("page"u8, out var record));
        Assert.Equal(version, record.Version);
        Assert.Equal(value, record.Value.ToArray());
    }

    private static string Joined(int count, Func<int, string> word) => string.Concat(Enumerable.Range(0, count).Select(word));

    private TwoReplicas Start(int level) => Start(level, out _);

    // After each entry, this compares a third replica with the one that has a plain tree. The third one takes no checkpoints.
    private TwoReplicas Start(int level, out EntryRun run)
    {
        var inPlace = new EntryRun(new StateMachine(_cache, Words.AllSlots, level: level));
        var replicas = new TwoReplicas(cacheBytes: 1 << 20, level);
        replicas.Applied = (entry, expected) =>
        {
            var results = new List<CommandResult>();
            inPlace.Begin(in entry, results);
            Assert.Equal(expected.Select(Words.Printed), results.Select(Words.Printed), StringComparer.Ordinal);
            Assert.Equal(RecordLines.Of(replicas.Warm.Store), RecordLines.Of(_cache));
            Assert.Equal(replicas.Warm.Checksum, inPlace.Machine.Checksum);
            Assert.Equal(replicas.Warm.Store.Counts.Databases.Total, inPlace.Machine.Store.Counts.Databases.Total);
        };
        run = inPlace;
        return replicas;
    }

    private TwoReplicas StartWithSet() => StartWithSet(out _);

    private TwoReplicas StartWithSet(out EntryRun run)
    {
        var replicas = Start(FormatLevel.Newest, out run);
        replicas.Run($"ZADD scores{Joined(2000, static i => $" {i} member-{i}")}");
        return replicas;
    }

    private string RandomCommand(bool grows)
    {
        var count = _random.Next(4) == 0 ? _random.Next(1, 30) : 1;
        return (grows, _random.Next(6)) switch
        {
            (true, 0) => $"SADD set{Joined(count, _ => $" {Member()}")}",
            (true, 1) => $"HSET hash{Joined(count, _ => $" {_random.Next(40)} {Member()}")}",
            (true, 2) => $"LPUSH list{Joined(count, _ => $" {Member()}")}",
            (true, 3) => $"XADD stream * field {Member()}",
            (false, 0) => _random.Next(2) == 0 ? $"SREM set{Joined(count, _ => $" {Member()}")}" : $"SPOP set {count}",
            (false, 1) => $"HDEL hash{Joined(count, _ => $" {_random.Next(40)}")}",
            (false, 2) => _random.Next(2) == 0 ? "LMOVE list list LEFT RIGHT" : $"LTRIM list {count} -{count}",
            (false, 3) => _random.Next(2) == 0 ? $"ZPOPMIN scores {count}" : $"ZREM scores{Joined(count, _ => $" {Member()}")}",
            _ => $"ZADD scores{Joined(count, _ => $" {_random.Next(1000)} {Member()}")}",
        };
    }

    private string Member()
    {
        var number = _random.Next(600);
        return $"{number}".PadRight(number % 100 == 0 ? 1200 : number % 120, 'x');
    }
}
