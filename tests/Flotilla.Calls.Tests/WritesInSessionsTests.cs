using Flotilla.Calls.Sessions;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Calls.Tests.VirtualGateway;

namespace Flotilla.Calls.Tests;

/// <summary>A gateway opens sessions for its writes, as many as they need, and goes on when a shard has forgotten one.</summary>
public sealed class WritesInSessionsTests
{
    private readonly FakeShards _shards = new();
    private readonly VirtualGateway _gateway;

    public WritesInSessionsTests() => _gateway = new VirtualGateway(_shards);

    [Fact, Trait("Hazard", "35")]
    public void A_session_that_the_shard_forgot_is_opened_anew_by_the_next_write()
    {
        _gateway.Increment();
        _shards.Advance(SessionTerms.Default.IdleMs);
        Assert.Equal("2", Text(_gateway.Increment().Result.Value));
        Assert.Equal("2", _shards.Counter());
        var names = _shards.Attempts.ConvertAll(a => (WriteIdentity.InSession)a.WriteIdentity!);
        Assert.Equal(3, names.Count);
        Assert.NotEqual(names[1].Session, names[2].Session);
        Assert.False(names[2].IsRetry);
        Assert.Equal(1, _shards.Machine().SessionCount);
    }

    [Theory, Trait("Hazard", "35")]
    [InlineData(Fate.Lost, "1")]
    [InlineData(Fate.AnswerLost, "2")]
    public void A_retry_whose_session_is_gone_stays_in_doubt(Fate fate, string counter)
    {
        _gateway.Increment();
        _shards.Enqueue(fate, ResultCode.SessionExpired);
        var answer = _gateway.Increment();
        Assert.Equal(ResultCode.SessionExpired, answer.Code);
        Assert.Contains("written once or not at all", answer.Detail, StringComparison.Ordinal);
        Assert.Equal(counter, _shards.Counter());
    }

    [Fact]
    public void An_opening_without_an_answer_is_asked_for_again()
    {
        _shards.OpeningPlan.Enqueue(Fate.AnswerLost);
        _shards.OpeningPlan.Enqueue(ResultCode.NotLeader);
        Assert.Equal("1", Text(_gateway.Increment().Result.Value));
        Assert.Equal(2, _shards.Machine().SessionCount); // The first session expires by itself.
    }

    [Fact]
    public void Writers_that_come_at_once_share_one_opening()
    {
        _shards.OpeningPlan.Enqueue(Fate.Held);
        var writes = Enumerable.Range(0, 50).Select(_ => _gateway.BeginIncrement()).ToArray();
        Assert.Equal(1, _shards.Held); // The opening is under way.
        Assert.Empty(_shards.Attempts);
        _shards.ReleaseHeld();
        Assert.All(writes, write => Assert.Equal(ResultCode.Ok, _gateway.End(write).Code));
        Assert.Equal("50", _shards.Counter());
        Assert.Equal(1, _shards.Machine().SessionCount);
    }

    [Fact, Trait("Hazard", "34")]
    public void Where_there_is_no_capacity_for_sessions_writes_go_plain_and_are_sent_once_when_in_doubt()
    {
        _shards.Sessions = SessionTerms.Default with { MaxSessions = 1 };
        var taken = SessionId.Of(_shards.Apply(0, Command.OpenSession()));
        Assert.Equal("1", Text(_gateway.Increment().Result.Value));
        Assert.Null(_shards.Attempts[^1].WriteIdentity);
        _shards.Enqueue(Fate.AnswerLost);
        Assert.Equal(ResultCode.Indeterminate, _gateway.Increment().Code);
        Assert.Equal(2, _shards.Attempts.Count);
        Assert.Equal("2", _shards.Counter());

        // Once the shard has capacity for a session again, writes are safe again.
        _shards.Apply(0, Command.CloseSession(taken));
        _gateway.Pass(ShardSessions.PlainMs - 1);
        _gateway.Increment();
        Assert.Null(_shards.Attempts[^1].WriteIdentity);
        _gateway.Pass(1);
        Assert.Equal(ResultCode.Ok, _gateway.Increment().Code);
        Assert.IsType<WriteIdentity.InSession>(_shards.Attempts[^1].WriteIdentity);
    }

    [Fact]
    public void One_write_without_an_answer_holds_up_no_others()
    {
        _gateway.Increment();
        _shards.Enqueue(Fate.Held);
        var held = _gateway.BeginIncrement();
        const int count = (3 * SessionBook.Window) + 100;
        for (var i = 0; i < count; i++)
        {
            var answer = _gateway.Increment();
            Assert.True(answer.Code == ResultCode.Ok, $"write {i}: {answer.Code} {answer.Detail}");
            Assert.Equal(0, _gateway.TookMs);
        }

        // The first session is stuck. The second was opened in time, and as its writes all succeed, there is no third.
        Assert.Equal(2, _shards.Machine().SessionCount);
        Assert.False(held.IsDone);
        _shards.ReleaseHeld();
        Assert.Equal("2", Text(_gateway.End(held).Result.Value));
        Assert.Equal($"{count + 2}", _shards.Counter());
    }

    [Fact]
    public void Writes_without_an_answer_are_bounded()
    {
        _shards.Draw = command => command.Key.IsEmpty ? Fate.Answered : Fate.Held;
        const int most = ShardSessions.MaxSessions * SessionBook.Window;
        var held = new List<VirtualGateway.Pending>();
        while (held.Count < most)
        {
            held.Add(_gateway.BeginIncrement());
            _gateway.RunUntil(() => _shards.Held == held.Count, "it is under way");
        }

        Assert.Equal(ShardSessions.MaxSessions, _shards.Machine().SessionCount);
        var answer = _gateway.Increment();
        Assert.Equal(ResultCode.Overloaded, answer.Code);
        Assert.Contains("nothing was written", answer.Detail, StringComparison.Ordinal);
        _shards.Draw = null;
        _shards.ReleaseHeld();
        Assert.All(held, write => Assert.Equal(ResultCode.Ok, _gateway.End(write).Code));
        Assert.Equal($"{most}", _shards.Counter());
    }

    [Fact]
    public void A_gateway_that_has_closed_its_sessions_writes_without()
    {
        _gateway.Increment();
        Assert.Equal(1, _shards.Machine().SessionCount);
        _gateway.CloseSessions();
        Assert.Equal(0, _shards.Machine().SessionCount);
        Assert.Equal("2", Text(_gateway.Increment().Result.Value));
        Assert.Null(_shards.Attempts[^1].WriteIdentity);
    }
}
