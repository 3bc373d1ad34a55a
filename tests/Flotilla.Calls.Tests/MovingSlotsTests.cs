using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Calls.Tests.VirtualGateway;

namespace Flotilla.Calls.Tests;

/// <summary>A gateway writes a key whose slot moves, or is elsewhere than the routing table says: the write takes effect once.</summary>
public sealed class MovingSlotsTests
{
    private readonly FakeShards _shards = new(3);
    private readonly VirtualGateway _gateway;

    public MovingSlotsTests() => _gateway = new VirtualGateway(_shards);

    [Fact, Trait("Hazard", "37")]
    public void A_write_follows_its_slot_to_another_shard_unless_it_is_in_doubt()
    {
        _shards.Owner = 1; // This shard does not own the key, as during a move.
        _shards.Enqueue(Fate.Answered);
        var pending = _gateway.BeginIncrement();
        _gateway.RunUntil(() => _shards.Attempts.Count > 1, "the first shard has refused");
        _shards.Owner = 0;
        Assert.Equal(ResultCode.Ok, _gateway.End(pending).Code);
        Assert.Equal(1, _shards.Machine().SessionCount);

        // After an unclear attempt the gateway asks only the shard that may have executed it.
        _shards.Enqueue(Fate.AnswerLost, ResultCode.SlotMoving);
        var doubtful = _gateway.BeginIncrement();
        _shards.Owner = 1;
        Assert.Equal("2", Text(_gateway.End(doubtful).Result.Value));
    }

    [Fact, Trait("Hazard", "37")]
    public void A_write_in_doubt_whose_slot_has_moved_asks_for_its_result_at_the_new_shard_under_its_old_name()
    {
        var there = new CommandResult(ResultCode.Ok, new Data.Version(1, 0, 7, 0), Bytes("1"));
        _shards.Enqueue(Fate.AnswerLost, WentTo(shard: 2, epoch: 2), there);
        Assert.Equal(there, _gateway.Increment().Result);
        var names = _shards.Attempts.ConvertAll(a => (WriteIdentity.InSession)a.WriteIdentity!);
        Assert.Equal(names[0] with { IsRetry = true }, names[1]);
        Assert.Equal(names[1] with { Origin = new GroupId(1) }, names[2]); // The result has moved under the group that opened the session.
        Assert.Equal(3, names.Count);
    }

    [Fact, Trait("Hazard", "37")]
    public void A_first_attempt_goes_at_once_where_the_slot_went_and_never_in_a_circle()
    {
        _shards.Owner = 2; // The table is old and stays so: the slot went to the second shard, and then to the first.
        _shards.Enqueue(WentTo(shard: 2, epoch: 2), WentTo(shard: 1, epoch: 3));
        Assert.Equal("1", Text(_gateway.Increment().Result.Value));
        Assert.Equal(3, _shards.Attempts.Count);
        Assert.Equal(0, _gateway.TookMs);
        Assert.False(((WriteIdentity.InSession)_shards.Attempts[^1].WriteIdentity!).IsRetry); // The other shards surely executed nothing.

        // A hint with a lower slot epoch than an earlier hint is ignored. Then the routing table decides.
        _shards.Enqueue(WentTo(shard: 2, epoch: 5), WentTo(shard: 3, epoch: 4));
        var pending = _gateway.BeginIncrement();
        _gateway.RunUntil(() => _shards.Attempts.Count > 5, "the table is gone by");
        _shards.Owner = 0;
        Assert.Equal("2", Text(_gateway.End(pending).Result.Value));
    }

    [Fact, Trait("Hazard", "37")]
    public void A_session_is_open_at_the_next_owner_before_a_frozen_slot_is_there()
    {
        _shards.Enqueue(new CommandResult(ResultCode.SlotMoving, new Data.Version(2, 0, Counter: 2, Sub: 2), default));
        var pending = _gateway.BeginIncrement();
        _gateway.RunUntil(() => _shards.Machine(1).SessionCount == 1, "the target has opened a session");
        Assert.False(pending.IsDone);
        Assert.Equal("1", Text(_gateway.End(pending).Result.Value)); // Aborted: it stayed.
    }

    [Theory, Trait("Hazard", "34")]
    [InlineData(Fate.Lost)]
    [InlineData(Fate.AnswerLost)]
    [InlineData(Fate.Late)]
    public void A_write_in_doubt_at_a_shard_that_never_had_its_slot_is_executed_once_where_the_slot_is(Fate fate)
    {
        _shards.Owner = 1;
        _shards.Enqueue(fate);
        var pending = _gateway.BeginIncrement();
        _gateway.RunUntil(() => _shards.Attempts.Count > 1, "it is asked again");
        _shards.Owner = 0;
        Assert.Equal("1", Text(_gateway.End(pending).Result.Value));

        // The late attempt finds its session closed, even if the wrong shard should own the slot one day.
        Assert.True(_shards.IsClosed);
        var names = _shards.Attempts.ConvertAll(a => (WriteIdentity.InSession)a.WriteIdentity!);
        Assert.True(names[1].IsRetry);
        Assert.Equal(names[0] with { IsRetry = true }, names[1]);
        Assert.False(names[^1].IsRetry);
        Assert.NotEqual((names[0].Session, names[0].Sequence), (names[^1].Session, names[^1].Sequence));
        _shards.DeliverLate();
        Assert.Equal(0, _shards.Machine(1).Records.Count);
    }

    [Fact, Trait("Hazard", "34")]
    public void Other_writes_in_doubt_of_a_session_are_settled_before_it_is_closed()
    {
        _shards.Enqueue(Fate.Held);
        var other = _gateway.BeginIncrement();
        _gateway.RunUntil(() => _shards.Held == 1, "one is under way");
        _shards.Enqueue(Fate.Lost);
        _shards.Draw = command => command.Key.Span.SequenceEqual("m"u8) && !_shards.IsClosed ? ResultCode.NotOwner : Fate.Answered;
        var pending = _gateway.Begin(Command.Increment(Bytes("m"), 1));
        _gateway.RunUntil(() => _shards.Attempts.Count(a => a.Key.Span.SequenceEqual("m"u8)) > 3, "it is asked again and again");
        Assert.False(_shards.IsClosed);
        _shards.ReleaseHeld();
        Assert.Equal("1", Text(_gateway.End(other).Result.Value));
        _gateway.RunUntil(() => _shards.IsClosed, "nobody else needs the session");

        // The first shard answers after all, but the outcome of the first attempt stays unknown.
        Assert.Equal(ResultCode.SessionExpired, _gateway.End(pending).Code);
    }

    [Theory, Trait("Hazard", "37")]
    [InlineData(ResultCode.NoQuorum)]
    [InlineData(ResultCode.NotLeader)]
    public void A_write_whose_slot_goes_to_another_shard_between_two_attempts_takes_its_place_in_a_session_of_that_shard(ResultCode refusal)
    {
        Assert.Equal(ResultCode.Ok, _gateway.Increment().Code);
        var first = (WriteIdentity.InSession)_shards.Attempts[^1].WriteIdentity!;

        // The sessions of both shards have the same id, as the first entry of each log opened them.
        _shards.Owner = 1;
        _shards.Draw = command =>
        {
            if (command.Key.IsEmpty)
            {
                return Fate.Answered;
            }

            (_shards.Owner, _shards.Draw) = (0, null);
            return refusal;
        };
        Assert.Equal("2", Text(_gateway.Increment().Result.Value));
        var last = (WriteIdentity.InSession)_shards.Attempts[^1].WriteIdentity!;
        Assert.Equal((first.Session, first.Sequence + 1), (last.Session, last.Sequence));
        Assert.Equal(1, _shards.Machine(0).SessionCount);
        Assert.Equal(1, _shards.Machine(1).SessionCount);
    }

    [Fact, Trait("Hazard", "34")]
    public void A_refusal_from_before_its_session_was_closed_lets_no_write_begin_anew()
    {
        _shards.Owner = 1;

        // The shard never owned the slot. So the gateway closes the session there, while the next attempt is under way.
        _shards.Enqueue(Fate.Lost, Fate.Answered, Fate.Held);
        _shards.Draw = static command => command.Kind == CommandKind.CloseSession ? Fate.Held : Fate.Answered;
        var pending = _gateway.BeginIncrement();
        _gateway.RunUntil(() => _shards.Held == 2, "both are under way");
        _shards.Owner = 0;
        _shards.ReleaseHeld();
        Assert.Equal("1", Text(_gateway.End(pending).Result.Value));
        var names = _shards.Attempts.ConvertAll(a => (WriteIdentity.InSession)a.WriteIdentity!);
        Assert.Equal(names[2], names[3]); // Attempts between the refusal and the closing may have been executed.
        Assert.NotEqual(names[3].Sequence, names[^1].Sequence);
    }

    private static CommandResult WentTo(int shard, uint epoch) =>
        new(ResultCode.NotOwner, new Data.Version(epoch, 0, (ulong)shard, (ulong)shard), default);
}
