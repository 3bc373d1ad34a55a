using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Calls.Tests.VirtualGateway;

namespace Flotilla.Calls.Tests;

/// <summary>A gateway writes in a register mode under faults: each write takes effect once, and its answer is true.</summary>
public sealed class RegisterWritesTests
{
    private readonly FakeVoters _shard = new();
    private readonly VirtualGateway _gateway;

    public RegisterWritesTests() => _gateway = new VirtualGateway(_shard);

    [Fact]
    public void A_gateway_with_a_replica_writes_there_in_one_exchange_and_one_without_draws_the_name_first()
    {
        _shard.IsMember = true;
        Assert.Equal(ResultCode.Ok, Put("k", "a").Code);
        Assert.Equal(new WriteIdentity.ByRegister(), Assert.Single(_shard.Attempts).Command.WriteIdentity);
        _shard.IsMember = false;
        _shard.Attempts.Clear();
        var answer = Put("k", "b");
        Assert.Equal(ResultCode.Ok, answer.Code);
        Assert.Equal(
            [typeof(WriteIdentity.NameWanted), typeof(WriteIdentity.ByRegister)],
            _shard.Attempts.Select(static a => a.Command.WriteIdentity!.GetType()));
        Assert.Equal((0, 0), (_shard.Attempts[0].Command.Value.Length, _shard.Attempts[1].Voter));
        Assert.Equal(_shard.Stored[^1].Version, answer.Result.Version);
        Assert.Equal("b", _shard.ValueOf("k"));
    }

    [Theory, Trait("Hazard", "34")]
    [InlineData(Fate.Lost)]
    [InlineData(Fate.AnswerLost)]
    [InlineData(Fate.NotSent)]
    public void A_name_that_is_lost_costs_another_try_and_leaves_no_doubt(Fate fate)
    {
        Enqueue(fate, fate, ResultCode.Overloaded);
        Assert.Equal(ResultCode.Overloaded, Put("k", "a").Code);
        Assert.Equal([0, 1, 2], _shard.Attempts.Select(static a => a.Voter));
        Assert.Empty(_shard.Stored);
    }

    [Theory, Trait("Hazard", "34"), Trait("Hazard", "50")]
    [InlineData(Fate.Lost)]
    [InlineData(Fate.AnswerLost)]
    public void An_attempt_that_ends_unclear_is_tried_at_another_voter_as_the_same_write(Fate fate)
    {
        Enqueue(Fate.Answered, fate, ResultCode.Overloaded, ResultCode.NotLeader, Fate.Answered);
        Assert.Equal(ResultCode.Ok, Put("k", "a").Code);
        Assert.Equal([0, 0, 1, 2, 0], _shard.Attempts.Select(static a => a.Voter));
        Assert.All(_shard.Attempts.Skip(2), static a => Assert.IsType<WriteIdentity.SameWrite>(a.Command.WriteIdentity));
        Assert.Single(_shard.Stored.Select(static s => s.Version).Distinct());
    }

    [Fact, Trait("Hazard", "34")]
    public void What_the_replica_here_left_unclear_is_tried_elsewhere_under_the_name_that_it_told()
    {
        _shard.IsMember = true;
        Enqueue(Fate.AnswerLost, Fate.Answered);
        Assert.Equal(ResultCode.Ok, Put("k", "a").Code);
        Assert.Equal([0, 1], _shard.Attempts.Select(static a => a.Voter));
        Assert.Single(_shard.Stored.Select(static s => s.Version).Distinct());

        // If the replica ends before it tells the write's name, the outcome stays unknown.
        Enqueue(Fate.Lost);
        Assert.Equal(ResultCode.Indeterminate, Put("k", "b").Code);
        Assert.Equal(3, _shard.Attempts.Count);
    }

    [Fact, Trait("Hazard", "34")]
    public void Once_it_may_have_been_stored_no_refusal_is_the_answer()
    {
        Enqueue(Fate.Answered, Fate.Lost);
        _shard.Before = count => _shard.Plan.Enqueue(count >= 2 ? ResultCode.Overloaded : Fate.Lost);
        var answer = Put("k", "a", timeoutMs: 60);
        Assert.Equal((ResultCode.Indeterminate, "the answer was lost"), (answer.Code, answer.Detail));
        Assert.Equal(60, _gateway.TookMs);
    }

    [Fact]
    public void Time_that_runs_out_while_no_voter_gives_a_name_is_no_quorum()
    {
        _shard.Before = _ => _shard.Plan.Enqueue(Fate.Lost);
        Assert.Equal(ResultCode.NoQuorum, Put("k", "a", timeoutMs: 60).Code);
        Assert.Equal(60, _gateway.TookMs);
        Assert.Empty(_shard.Stored);
    }

    [Theory, Trait("Hazard", "52")]
    [InlineData(true)]
    [InlineData(false)]
    public void A_gateway_that_believes_in_the_wrong_way_is_told_so_and_goes_the_other(bool isOpen)
    {
        (_shard.IsOpen, _shard.IsThoughtOpen) = (isOpen, !isOpen);
        Assert.Equal(ResultCode.Ok, Put("k", "a").Code);
        Assert.Equal(isOpen ? (1, 0) : (0, 1), (_shard.Stored.Count, _shard.Logged));
        Assert.All(_shard.Attempts, a => Assert.NotNull(a.Command.WriteIdentity)); // No attempt is sent without a name.
    }

    [Fact, Trait("Hazard", "52")]
    public void A_write_of_a_session_in_doubt_is_settled_by_the_epoch_that_came_in_between()
    {
        (_shard.IsOpen, _shard.IsThoughtOpen) = (false, false);
        Assert.Equal(ResultCode.Ok, Put("k", "a").Code);
        Enqueue(Fate.Lost);
        _shard.Before = _ => _shard.IsOpen = true;
        Assert.Equal(ResultCode.Ok, Put("k", "b").Code);
        Assert.Equal("b", _shard.ValueOf("k"));
        Assert.True(_shard.Attempts[2].Command.WriteIdentity is WriteIdentity.InSession { IsRetry: true });
    }

    [Fact, Trait("Hazard", "34")]
    public void A_name_stays_behind_when_the_slot_goes_to_another_shard()
    {
        Enqueue(Fate.Answered, ResultCode.NotOwner);
        _shard.Before = count =>
        {
            if (count == 2)
            {
                _shard.Move();
            }
        };
        Assert.Equal(ResultCode.Ok, Put("k", "a").Code);
        Assert.Equal(
            [
                typeof(WriteIdentity.NameWanted),
                typeof(WriteIdentity.ByRegister),
                typeof(WriteIdentity.NameWanted),
                typeof(WriteIdentity.ByRegister),
            ],
            _shard.Attempts.Select(static a => a.Command.WriteIdentity!.GetType()));
        Assert.Single(_shard.Stored);
    }

    [Fact, Trait("Hazard", "52")]
    public void A_name_whose_epoch_is_over_is_drawn_anew_and_a_write_in_doubt_of_it_stays_so()
    {
        _shard.Before = count => _shard.IsOpen = count != 2;
        Assert.Equal(ResultCode.Ok, Put("k", "a").Code);
        Assert.Equal("a", _shard.ValueOf("k") ?? (_shard.Logged == 1 ? "a" : null));

        _shard.Attempts.Clear();
        Enqueue(Fate.Answered, Fate.AnswerLost);
        _shard.Before = count =>
        {
            if (count == 3)
            {
                _shard.BeginAnother();
            }
        };
        var answer = Put("k", "b", timeoutMs: 5000);
        Assert.Equal(ResultCode.SessionExpired, answer.Code);
        Assert.Contains("the answer was lost", answer.Detail, StringComparison.Ordinal);
        Assert.Single(_shard.Stored, static s => s.Value == "b");
        Assert.Equal([0, 0, 1, 2, 0], _shard.Attempts.Select(static a => a.Voter)); // The retry asks each voter once.
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void What_registers_do_not_carry_is_refused_definitely_and_never_put_into_the_log(bool isMember)
    {
        _shard.IsMember = isMember;
        Enqueue(Fate.Lost);
        var answer = _gateway.Run(Command.Increment(Bytes("n"), 1));
        Assert.Equal((ResultCode.UnsupportedInMode, 0), (answer.Code, _shard.Logged));
        Assert.All(_shard.Attempts, static a => Assert.IsType<WriteIdentity.ByRegister>(a.Command.WriteIdentity));
    }

    private void Enqueue(params object[] fates) => Array.ForEach(fates, _shard.Plan.Enqueue);

    private Outcome Put(string key, string value, int timeoutMs = EnoughMs) =>
        _gateway.Run(Command.Put(Bytes(key), Bytes(value)), timeoutMs);
}
