using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Watching;
using Flotilla.Shards.Tests.Harness;
using static Flotilla.Shards.Tests.Harness.Words;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Atomic;

public sealed class AtomicBatchTests
{
    private readonly LogOf _log = new();

    [Fact]
    public void All_commands_take_effect_under_one_version_and_each_has_its_result()
    {
        var old = _log.One(0, Command.Put(B("{a}old"), B("1"))).Version;
        var answer = _log.One(
            0,
            Command.Atomic(
                [
                    Command.Check(B("{a}old"), old),
                    Command.Put(B("{a}new"), B("x")),
                    Command.CompareAndSwap(B("{a}old"), old, B("2")),
                    Command.PutIfAbsent(B("{a}other"), B("y")),
                    Command.Increment(B("{a}n"), -5),
                    Command.Delete(B("{a}none")),
                    Command.Check(B("{a}none"), Version.None),
                ]));
        var version = new Version(1, 0, 2, 0);
        Assert.Equal((ResultCode.Ok, version), (answer.Code, answer.Version));
        Assert.Null(AtomicBatch.FailedAt(in answer));
        Assert.Equal(
            [
                (ResultCode.Ok, Version.None, ""), (ResultCode.Ok, version, ""), (ResultCode.Ok, version, ""), (ResultCode.Ok, version, ""),
                (ResultCode.Ok, version, "-5"), (ResultCode.NotFound, Version.None, ""), (ResultCode.Ok, Version.None, ""),
            ],
            AtomicBatch.ResultsOf(in answer).Select(static r => (r.Code, r.Version, Text(r.Value))));
        Assert.Equal("x 2 y -5", string.Join(' ', new[] { "{a}new", "{a}old", "{a}other", "{a}n" }.Select(_log.Get)));
        Assert.All(["{a}new", "{a}old", "{a}other", "{a}n"], key => Assert.Equal(version, _log.Machine.Get(B(key)).Version));
    }

    [Fact]
    public void The_first_command_that_fails_undoes_all_and_says_what_is_there()
    {
        var there = _log.One(0, Command.Put(B("{a}1"), B("1"))).Version;
        var digest = _log.Machine.Records.Bytes;
        var last = Command.CompareAndDelete(B("{a}1"), new Version(1, 0, 9, 9));
        foreach (var failing in new[] { Command.PutIfAbsent(B("{a}1"), B("2")), Command.Check(B("{a}1"), Version.None), last })
        {
            var answer = _log.One(0, Command.Atomic([Command.Put(B("{a}2"), B("2")), Command.Delete(B("{a}2")), failing, last]));
            Assert.Equal((ResultCode.VersionMismatch, there), (answer.Code, answer.Version));
            Assert.Equal(2, AtomicBatch.FailedAt(in answer));
            Assert.Empty(AtomicBatch.ResultsOf(in answer));
        }

        Assert.Equal((digest, 1L), (_log.Machine.Records.Bytes, _log.Machine.Records.Count));
    }

    [Fact]
    public void An_increment_of_what_is_no_number_or_beyond_the_last_one_fails_the_batch()
    {
        _log.Apply(0, Command.Put(B("{a}text"), B("abc")), Command.Put(B("{a}most"), B(long.MaxValue.ToString())));
        foreach (var key in new[] { "{a}text", "{a}most" })
        {
            var answer = _log.One(0, Command.Atomic([Command.Increment(B("{a}n"), 1), Command.Increment(B(key), 1)]));
            Assert.Equal((ResultCode.BadRequest, 1), (answer.Code, AtomicBatch.FailedAt(in answer)));
        }

        Assert.Equal("NotFound", _log.Get("{a}n"));
    }

    [Fact]
    public void Later_commands_see_what_earlier_ones_did()
    {
        var answer = _log.One(
            0,
            Command.Atomic(
                [
                    Command.Put(B("a"), B("1")),
                    Command.Increment(B("a"), 1),
                    Command.Increment(B("a"), 1),
                    Command.Delete(B("a")),
                    Command.Check(B("a"), Version.None),
                    Command.Delete(B("a")),
                    Command.PutIfAbsent(B("a"), B("7")),
                ]));
        var results = AtomicBatch.ResultsOf(in answer);
        Assert.Equal("2 3", Text(results[1].Value) + " " + Text(results[2].Value));
        Assert.Equal((ResultCode.Ok, ResultCode.NotFound), (answer.Code, results[5].Code));
        Assert.Equal("7", _log.Get("a"));
    }

    [Fact]
    public void Whoever_watches_gets_one_event_for_each_key_that_changed_and_none_of_a_batch_that_failed()
    {
        var old = _log.One(0, Command.Put(B("{a}3"), B("x"))).Version;
        _log.Machine.Events = new EventLog(1 << 20, _log.Machine.LastApplied);
        _log.One(0, Command.Atomic([Command.Put(B("{a}1"), B("y")), Command.PutIfAbsent(B("{a}3"), B("y"))]));
        var version = _log.One(
            0,
            Command.Atomic(
                [
                    Command.Increment(B("{a}2"), 1), Command.Delete(B("{a}3")), Command.Increment(B("{a}2"), 1),
                    Command.Put(B("{a}1"), B("z")), Command.Put(B("{a}4"), B("z")), Command.Delete(B("{a}4")),
                ])).Version;
        var events = new List<ShardEvent>();
        var from = EventPosition.After(new LogIndex(1));
        var all = new EventFilter(default, false);
        Assert.True(_log.Machine.Events.Read(from, _log.Machine.LastApplied, all, 1 << 20, 1 << 20, events, out _));
        Assert.Equal(
            [
                (ShardEventKind.Put, "{a}1", "z", version), (ShardEventKind.Put, "{a}2", "2", version),
                (ShardEventKind.Delete, "{a}3", "", old),
            ],
            events.Select(static e => (e.Kind, Text(e.Key), Text(e.Value), e.Version)));
    }

    [Fact]
    public void A_repeated_batch_is_answered_with_all_its_results_and_not_executed_again()
    {
        var session = _log.Open(0);
        var transfer = Command.Atomic([Command.Increment(B("{a}1"), -3), Command.Increment(B("{a}2"), 3), Command.Delete(B("{a}3"))]);
        foreach (var once in new[] { transfer.In(session, 1), transfer.Under("key") })
        {
            var first = _log.One(0, once);
            _log.Apply(0, Command.Increment(B("{a}1"), 100));
            var again = _log.One(0, once);
            Assert.Equal((first.Code, first.Version), (again.Code, again.Version));
            Assert.Equal(first.Value.ToArray(), again.Value.ToArray());
            Assert.Equal(3, AtomicBatch.ResultsOf(in again).Length);
        }

        Assert.Equal("194 6", _log.Get("{a}1") + " " + _log.Get("{a}2"));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_repeated_batch_that_failed_fails_again_at_the_same_place(bool bySession)
    {
        // A result holds the failing command's place as a character, and place 49 is the digit 1.
        var session = _log.Open(0);
        var there = _log.One(0, Command.Put(B("a"), B("x"))).Version;
        var failing = Command.Atomic([.. Enumerable.Repeat(Command.Check(B("a"), there), 49), Command.Check(B("a"), Version.None)]);
        failing = bySession ? failing.In(session, 1) : failing.Under("key");
        foreach (var between in new[] { Command.Delete(B("b")), Command.Delete(B("a")) })
        {
            _log.One(0, between);
            var answer = _log.One(0, failing);
            Assert.Equal((ResultCode.VersionMismatch, there, 49), (answer.Code, answer.Version, AtomicBatch.FailedAt(in answer)));
        }
    }
}
