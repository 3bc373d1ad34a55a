using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Redis.Batches;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>Sub-batches of pipelines, in a state machine and at replicas.</summary>
public sealed class SubBatchTests
{
    private readonly LogOf _log = new();

    public SubBatchTests() => _log.Machine.Level = ReplayRule.RedisDatabases;

    [Fact]
    public void Watchers_see_every_write_of_a_sub_batch_and_each_has_a_higher_version()
    {
        _log.Machine.Events = new EventLog(1 << 20, default);
        _log.Apply(0, SubBatch("SET k 1", "INCR k", "GET k", "INCR k"), Command.Put(B("k"), B("4")), SubBatch("INCR k", "INCR k"));
        var events = new List<ShardEvent>();
        Assert.True(_log.Machine.Events.Read(EventPosition.Zero, _log.Machine.LastApplied, default, 1 << 20, 1 << 20, events, out _));
        Assert.Equal("123456", string.Concat(events.Select(static one => Text(one.Value))));
        Assert.All(events.Zip(events.Skip(1)), static pair => Assert.True(pair.First.Version.CompareTo(pair.Second.Version) < 0));
    }

    [Fact]
    public void A_sub_batch_ends_before_the_command_whose_reply_has_no_space()
    {
        var subBatch = SubBatch(replyBytes: 50, $"SET k {Long(50)}", "GETDEL k", "SET {k}2 v");
        Assert.Equal("+OK", Shown(_log.One(0, subBatch)));
        Assert.Equal((Long(50), 1L), (_log.Get("k"), _log.Machine.Records.Count));
    }

    [Theory]
    [InlineData(11_000)]
    [InlineData(262_100)]
    [InlineData(900_000)]
    [Trait("Hazard", "34")]
    public void A_stored_reply_is_whole_in_an_image_too(int bytes)
    {
        _log.Apply(0, Command.Put(B("k"), B(Long(bytes))));
        var pop = SubBatch("GETDEL k", "INCR k").In(_log.Open(0), 1);
        _log.Apply(0, pop, SubBatch("INCR k").In(_log.Open(0), 1));
        var (restored, results) = (Images.Restored(_log.Machine), new List<CommandResult>());
        new EntryRun(restored).Begin(
            new Entry(restored.LastApplied.Next, new Term(1), EntryKind.Command, CommandCodec.Encode(0, [pop])), results);
        Assert.Equal($"\"{Long(bytes)}\" :1", Shown(results[0]));
        Assert.Single(_log.Machine.TakeImage(default, forBackup: true).Sessions);
    }

    [Fact]
    public void A_session_with_many_long_replies_gets_no_more_until_its_mark_frees_them()
    {
        _log.Apply(0, Command.Put(B("k"), B(Long(1 << 20))));
        var (session, subBatch) = (_log.Open(0, SessionTerms.Default with { MaxResults = 20_000 }), SubBatch("GETEX k EX 100"));
        Assert.Equal(3, Enumerable.Range(1, 9).Count(n => !_log.One(0, subBatch.In(session, (ulong)n, mark: 1)).Value.IsEmpty));
        Assert.Equal($":1 \"{Long(1 << 20)}\"", Shown(_log.One(0, SubBatch("INCR n", "GET k").In(session, 11, mark: 1))));
        Assert.False(_log.One(0, subBatch.In(_log.Open(0), 1)).Value.IsEmpty);
        Assert.False(_log.One(0, subBatch.In(session, 12, mark: 12)).Value.IsEmpty);
    }

    [Fact]
    public void A_retry_takes_the_commands_behind_the_last_change_as_not_run()
    {
        var subBatch = SubBatch("GET n", "INCR n", "SETNX n 5", "GET n").In(_log.Open(0), 1);
        Assert.Equal("_ :1 :0 \"1\"", Shown(_log.One(0, subBatch)));
        Assert.Equal("_ :1", Shown(_log.One(0, subBatch)));
    }

    [Fact]
    [Trait("Hazard", "115")]
    public void A_message_counts_as_a_change_so_that_a_retry_does_not_publish_it_again()
    {
        var subBatch = SubBatch("DEL n", "messages.publish news x", "GET n").In(_log.Open(0), 1);
        Assert.Equal(":0 :0 _", Shown(_log.One(0, subBatch)));
        Assert.Equal(":0 :0", Shown(_log.One(0, subBatch)));
    }

    [Fact]
    public void Reads_need_no_entry_but_a_majority()
    {
        var fleet = Fleet.Led(3);
        var leader = fleet.Leader;
        _ = fleet.Result(fleet.Execute(leader, SubBatch($"HSET h f v long {Long(900_000)}")));
        var (end, many) = (leader.Replica!.Raft.Log.LastIndex, Enumerable.Repeat("HLEN h", 50).ToArray());
        Assert.All(fleet.Nodes, node => Assert.Equal("\"v\" :-1 _", Shown(Read(fleet, node, "HGET h f", "TTL h", "GET {h}2"))));
        Assert.Equal(string.Join(' ', Enumerable.Repeat(":2", 50)), Shown(Read(fleet, leader, many))); // They take several flushes.
        Assert.Equal(end, leader.Replica.Raft.Log.LastIndex);
        Fleet.Isolate(leader);
        Assert.Equal(ResultCode.NotLeader, Read(fleet, leader, "HLEN h").Code);
    }

    private static CommandResult Read(Fleet fleet, FleetNode node, params string[] commands)
    {
        var id = fleet.NextId();
        node.Replica!.Admission.Read(id, SubBatch(commands), fleet.Now.PlusMs(5000), fleet.Clock(node));
        _ = fleet.Step(node);
        return fleet.Result(id);
    }

    private static Command SubBatch(params string[] commands) => SubBatch(RedisBatch.MaxReplyBytes, commands);

    private static Command SubBatch(int replyBytes, params string[] commands) =>
        RedisBatch.Of([.. commands.Select(ArgumentsOf)], [], new(BatchForm.SubBatch, default, replyBytes)) with { MaxValueBytes = 1 << 20 };

    private static string Shown(CommandResult result)
    {
        var (shown, rest) = (new List<string>(), result.Value);
        while (RedisBatch.TryTakeReply(ref rest, out var reply, out _))
        {
            shown.Add(RecordedLine.Shown(reply.Span, isResp3: true));
        }

        return string.Join(' ', shown);
    }
}
