using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Redis.Batches;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>Redis commands that a state machine runs from its log.</summary>
public sealed class RedisBatchTests
{
    private const int Limit = 100;

    private readonly LogOf _log = new();

    [Fact]
    public void Each_command_sees_those_before_it_and_an_error_undoes_nothing()
    {
        var answer = Run(
            0, "SET {a}1 5", "INCR {a}1", "APPEND {a}1 0", "HGET {a}1 f", "RENAME {a}1 {a}2", "GET {a}1", "GET {a}2", "DEL {a}1 {a}2");
        Assert.Equal("+OK :6 :2 " + WrongType + " +OK _ \"60\" :1", Replies(in answer));
        Assert.Equal(0, _log.Machine.Records.Count);
    }

    [Fact]
    public void All_records_get_one_version_and_watchers_one_event_for_each()
    {
        _log.Machine.Events = new EventLog(1 << 20, default);
        var answer = Run(0, "MSET {a}1 x {a}2 y", "APPEND {a}1 z", "HSET {a}h f v", "SET {a}3 gone", "DEL {a}3");
        var version = new Version(1, 0, 1, 0);
        Assert.Equal((ResultCode.Ok, version), (answer.Code, answer.Version));
        Assert.All(["{a}1", "{a}2", "{a}h"], key => Assert.Equal(version, _log.Machine.Get(B(key)).Version));
        Assert.Equal("xz y", $"{_log.Get("{a}1")} {_log.Get("{a}2")}");
        var events = new List<ShardEvent>();
        Assert.True(_log.Machine.Events.Read(EventPosition.Zero, _log.Machine.LastApplied, default, 1 << 20, 1 << 20, events, out _));
        Assert.Equal("{a}1 {a}2 {a}h", string.Join(' ', events.Select(static e => Text(e.Key))));
    }

    [Fact]
    public void Nothing_runs_unless_all_watched_records_are_as_they_were()
    {
        var there = _log.One(0, Command.Put(B("{a}1"), B("1"))).Version;
        Assert.Equal(":2 :1", Replies(RunGuarded([("{a}1", there), ("{a}2", Version.None)], "INCR {a}1", "INCR {a}2")));
        var changed = RunGuarded([("{a}1", there)], "INCR {a}1");
        Assert.Equal((ResultCode.VersionMismatch, new Version(1, 0, 2, 0)), (changed.Code, changed.Version));
        Assert.Equal(ResultCode.VersionMismatch, RunGuarded([("{a}2", Version.None)], "INCR {a}1").Code);
        Assert.Empty(RedisBatch.RepliesOf(in changed));
        Assert.Equal("2", _log.Get("{a}1"));
    }

    [Fact]
    public void Entries_of_release_1_7_are_still_split_where_it_split_them()
    {
        var writes = Enumerable.Range(0, 1000).Select(static i => $"SETRANGE {{a}}{i} 1048575 x").ToArray();
        var log = new LogOf(ReplayRule.Collections - 1);
        var answer = log.One(0, Batch(writes) with { MaxValueBytes = 1 << 20 });
        var replies = Replies(in answer);
        Assert.StartsWith(":1048576 :1048576 ", replies, StringComparison.Ordinal);
        Assert.EndsWith("this command was not executed\"", replies, StringComparison.Ordinal);
        Assert.Equal((EntryLimits.Unnamed.BatchBytes >> 20) + 1, log.Machine.Records.Count);
    }

    [Fact]
    public void Records_expire_by_log_time()
    {
        Assert.Equal("+OK :10 :1 :10500", Replies(Run(1000, "SET a v EX 10", "TTL a", "PEXPIRE a 10500", "PTTL a")));
        Assert.Equal(":1", Replies(Run(900, "PEXPIRE a 10500"))); // A slower clock doesn't turn back log time.
        Assert.Equal("\"v\"", Replies(Run(11_499, "GET a")));
        Assert.Equal("_ :-2 :1 :-1", Replies(Run(11_500, "GET a", "TTL a", "APPEND a w", "TTL a")));
        Assert.Equal("w", _log.Get("a"));
        Assert.Equal(":1 :0", Replies(Run(11_500, "EXPIREAT a 11", "EXISTS a")));
        Assert.Equal(long.MaxValue, _log.Machine.NextExpiryMs);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_repeated_batch_gets_its_replies_again_and_runs_once(bool bySession)
    {
        var batch = Limited(Batch("INCR n", "HSET h f v", "GET n"));
        var session = _log.Open(0);
        batch = bySession ? batch.In(session, 1) : batch.Under("key");
        var first = _log.One(0, batch);
        var again = _log.One(0, batch with { MaxValueBytes = 2 * Limit }); // Another leader may have another limit.
        Assert.Equal(":1 :1 \"1\"", Replies(in first));
        Assert.Equal((Printed(first), "1"), (Printed(again), _log.Get("n")));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Of_replies_that_are_too_long_to_keep_a_repeated_batch_hears_only_that_it_ran(bool bySession)
    {
        var value = Long(200_000);
        _log.Apply(0, Command.Put(B("{a}1"), B(value)), Command.Put(B("{a}2"), B("short")));
        var session = _log.Open(0);
        var batch = Limited(Batch("GETDEL {a}1", "GETDEL {a}2", "INCR {a}n"));
        batch = bySession ? batch.In(session, 1) : batch.Under("key");
        var first = _log.One(0, batch);
        Assert.Equal($"\"{value}\" \"short\" :1", Replies(in first));
        foreach (var machine in new[] { _log.Machine, Images.Restored(_log.Machine) })
        {
            var results = new List<CommandResult>();
            new EntryRun(machine).Begin(
                new Entry(machine.LastApplied.Next, new Term(1), EntryKind.Command, CommandCodec.Encode(0, [batch])), results);
            var again = results[0];
            Assert.Equal((ResultCode.Ok, first.Version), (again.Code, again.Version));
            Assert.Equal("-\"ERR The command was executed, but its reply was too long to keep\" \"short\" :1", Replies(in again));
        }

        Assert.Equal("1", _log.Get("{a}n"));
    }

    [Fact]
    public void Every_result_of_the_longest_batch_can_be_kept()
    {
        var commands = Enumerable.Repeat($"GETSET a {Long(90)}", RedisBatch.MaxCommands).ToArray();
        var answer = _log.One(0, Limited(Batch(commands)).In(_log.Open(0), 1));
        Assert.Equal(RedisBatch.MaxCommands, RedisBatch.RepliesOf(in answer).Count);
        var kept = answer with { Value = RedisBatch.Kept(in answer) };
        Assert.Equal(RedisBatch.MaxCommands, RedisBatch.RepliesOf(in kept).Count);
    }

    [Fact]
    public void A_value_grows_up_to_the_limit_of_the_leader()
    {
        _log.One(0, Command.Put(B("long"), B(Long(2 * Limit))));
        Assert.Equal(":99 :100", Replies(Run(0, $"APPEND a {Long(99)}", "APPEND a x")));
        Assert.Equal(":100", Replies(Run(0, "SETRANGE b 99 x")));
        Assert.Equal(":1", Replies(Run(0, $"HSET h f {Long(70)}")));
        Assert.Equal(":200", Replies(Run(0, "SETRANGE long 7 y"))); // It was longer before.

        var before = _log.Digest();
        string[] tooLong = ["APPEND a x", "SETRANGE b 100 x", "APPEND long x"];
        Assert.All(tooLong, command => Assert.StartsWith("string exceeds", Text(Run(0, command).Value), StringComparison.Ordinal));
        Assert.StartsWith("-\"ERR string exceeds", Replies(Run(0, "SETRANGE b 9223372036854775807 x")), StringComparison.Ordinal);
        Assert.Equal(before, _log.Digest());
    }

    [Fact]
    public void An_image_carries_hashes_with_their_order_and_expiry()
    {
        Run(0, "HSET h b 1 a 2 c 3", "HDEL h a", "HSET h a 4 b 5", "EXPIRE h 10");
        var restored = Images.Restored(_log.Machine);
        Assert.Equal(_log.Machine.StateDigest(), restored.StateDigest());
        var hash = HashValue.Read(restored.Get(B("h")).Value)!;
        Assert.Equal("b=5 c=3 a=4", string.Join(' ', hash.Fields.Select(static field => $"{Text(field.Name)}={Text(field.Value)}")));
        Assert.Equal(10_000, restored.NextExpiryMs);
    }

    [Fact]
    public void Copies_do_not_depend_on_what_they_were_copied_from()
    {
        foreach (var length in new[] { 10, 100_000 })
        {
            var value = Long(length);
            _log.Apply(0, Command.Put(B("{a}5"), B(value)), Command.Put(B("{a}4"), B("four")));
            Run(0, "COPY {a}5 {a}1 REPLACE", "RENAME {a}5 {a}3", "COPY {a}4 {a}5", "RENAME {a}1 {a}4", "EXPIRE {a}4 100");
            Assert.Equal((value, value, "four"), (_log.Get("{a}3"), _log.Get("{a}4"), _log.Get("{a}5")));
        }
    }

    private const string WrongType = "-\"WRONGTYPE Operation against a key holding the wrong kind of value\"";

    private static Command Limited(Command batch) => batch with { MaxValueBytes = Limit };

    private CommandResult Run(long stampMs, params string[] commands) => _log.One(stampMs, Limited(Batch(commands)));

    private CommandResult RunGuarded((string Key, Version Version)[] watched, params string[] commands) =>
        _log.One(0, Limited(Guarded(watched, commands)));
}
