using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Redis.Batches;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>A transaction runs, or is refused as a whole.</summary>
public sealed class WholeTransactionTests
{
    private const int MiB = 1 << 20;

    private readonly LogOf _log = new(ReplayRule.WholeTransactions);

    [Fact]
    public void Many_writes_to_one_large_hash_all_run()
    {
        _log.One(0, Limited(Batch($"HSET stock long {Long(100_000)}")));
        var replies = Replies(_log.One(0, Limited(Counting(200))));
        Assert.Equal(string.Join(' ', Enumerable.Range(1, 200).Select(static n => $":{n}")), replies);
    }

    [Fact]
    public void One_that_would_write_too_much_writes_nothing_and_its_retry_hears_the_same()
    {
        var batch = Limited(Batch([.. Enumerable.Range(0, 1000).Select(static i => $"SETRANGE {{a}}{i} {MiB - 1} x")])).Under("id");
        var refused = _log.One(0, batch);
        Assert.Equal((ResultCode.BadRequest, "it would write more than 16 MiB"), (refused.Code, Text(refused.Value)));
        Assert.Equal(0, _log.Machine.Records.Count);

        var (restored, results) = (Images.Restored(_log.Machine), new List<CommandResult>());
        new EntryRun(restored).Begin(
            new Entry(restored.LastApplied.Next, new Term(1), EntryKind.Command, CommandCodec.Encode(0, [batch])), results);
        Assert.Equal(Printed(refused), Printed(results[0]));
    }

    [Fact]
    public void One_whose_replies_would_be_lost_writes_nothing_also_where_nobody_waits_for_them()
    {
        _log.One(0, Command.Put(B("k"), new byte[MiB]));
        var refused = _log.One(0, Limited(Batch([.. Enumerable.Repeat("GET k", 7), "GETDEL k"])));
        Assert.Equal((ResultCode.BadRequest, "its replies would have more than 8 MiB"), (refused.Code, Text(refused.Value)));
        Assert.Equal(1, _log.Machine.Records.Count);

        var follower = new LogOf(ReplayRule.WholeTransactions);
        _log.Entries.ForEach(entry => follower.Apply(in entry, null));
        Assert.Equal(_log.Machine.StateDigest(), follower.Machine.StateDigest());
    }

    private static Command Counting(int commands) => Batch([.. Enumerable.Repeat("HINCRBY stock n 1", commands)]);

    private static Command Limited(Command batch) => batch with { MaxValueBytes = MiB };
}
