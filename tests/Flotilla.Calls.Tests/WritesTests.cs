using System.Globalization;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Calls.Tests.VirtualGateway;

namespace Flotilla.Calls.Tests;

/// <summary>A gateway writes while requests and answers are lost: each write takes effect once, and its answer is true.</summary>
public sealed class WritesTests
{
    private readonly FakeShards _shards = new();
    private readonly VirtualGateway _gateway;

    public WritesTests() => _gateway = new VirtualGateway(_shards);

    [Theory, Trait("Hazard", "34"), Trait("Hazard", "36")]
    [InlineData(Fate.NotSent)]
    [InlineData(Fate.Lost)]
    [InlineData(Fate.AnswerLost)]
    [InlineData(Fate.Late)]
    public void An_increment_counts_once_and_its_first_result_is_given_wherever_an_attempt_is_lost(Fate fate)
    {
        _shards.Enqueue(fate, fate, fate, Fate.Answered);
        var answer = _gateway.Increment();
        Assert.Equal("1", Text(answer.Result.Value));
        Assert.Equal(4, _shards.Attempts.Count);
        _shards.DeliverLate();
        Assert.Equal("1", _shards.Counter());

        // All attempts have the same name. Those after an unclear attempt are marked as retries.
        var names = _shards.Attempts.ConvertAll(a => (WriteIdentity.InSession)a.WriteIdentity!);
        Assert.Single(names.Select(n => (n.Session, n.Sequence)).Distinct());
        Assert.Equal([false, fate != Fate.NotSent, fate != Fate.NotSent, fate != Fate.NotSent], names.Select(n => n.IsRetry));
    }

    [Fact, Trait("Hazard", "34")]
    public void An_attempt_that_comes_after_its_write_was_answered_and_forgotten_is_refused()
    {
        _shards.Enqueue(Fate.Late, Fate.Answered);
        Assert.Equal("1", Text(_gateway.Increment().Result.Value));
        Assert.Equal("2", Text(_gateway.Increment().Result.Value)); // Moves the mark past the first.
        _shards.DeliverLate();
        Assert.Equal("2", _shards.Counter());
        Assert.Equal(1, _shards.Machine().RecordedResultCount);
    }

    [Fact, Trait("Hazard", "34")]
    public void A_compare_and_swap_whose_answer_is_lost_gives_its_version_and_no_mismatch()
    {
        var before = _gateway.Run(Command.Put(Bytes("k"), Bytes("1"))).Result.Version;
        _shards.Enqueue(Fate.AnswerLost, Fate.AnswerLost);
        var swapped = _gateway.Run(Command.CompareAndSwap(Bytes("k"), before, Bytes("2")));
        Assert.Equal(ResultCode.Ok, swapped.Code);
        Assert.Equal(_shards.Machine().Get(Bytes("k")).Version, swapped.Result.Version);

        // The retry returns the result of the first execution: a mismatch.
        _shards.Enqueue(Fate.AnswerLost);
        var missed = _gateway.Run(Command.CompareAndSwap(Bytes("k"), before, Bytes("3")));
        Assert.Equal((ResultCode.VersionMismatch, swapped.Result.Version), (missed.Code, missed.Result.Version));
    }

    [Theory, Trait("Hazard", "34")]
    [InlineData(ResultCode.NotLeader)]
    [InlineData(ResultCode.Overloaded)]
    [InlineData(ResultCode.NoQuorum)]
    [InlineData(ResultCode.SlotMoving)]
    [InlineData(ResultCode.TooLarge)]
    public void Once_a_write_is_in_doubt_no_refusal_is_its_answer(ResultCode refusal)
    {
        _shards.Enqueue(Fate.AnswerLost, refusal, refusal, Fate.Answered);
        Assert.Equal("1", Text(_gateway.Increment().Result.Value));
        Assert.Equal("1", _shards.Counter());

        _shards.Enqueue(Fate.AnswerLost);
        _shards.Draw = _ => refusal;
        var answer = _gateway.Increment(timeoutMs: 60);
        Assert.Equal(ResultCode.Indeterminate, answer.Code);
        Assert.Equal("the answer was lost", answer.Detail);
        Assert.Equal(60, _gateway.TookMs);
        Assert.Equal("2", _shards.Counter());
    }

    [Theory]
    [InlineData(ResultCode.Overloaded)]
    [InlineData(ResultCode.TooLarge)]
    public void A_refusal_of_the_only_attempt_is_the_answer(ResultCode refusal)
    {
        _shards.Enqueue(Fate.NotSent, refusal);
        Assert.Equal(refusal, _gateway.Increment().Code);
        Assert.Null(_shards.Counter());
    }

    [Fact]
    public void Time_that_runs_out_before_anything_was_sent_is_no_quorum()
    {
        _shards.Draw = _ => Fate.NotSent;
        Assert.Equal(ResultCode.NoQuorum, _gateway.Increment(timeoutMs: 40).Code);
        Assert.Equal(40, _gateway.TookMs);
        _shards.Enqueue(Fate.NotSent);
        _shards.Draw = _ => Fate.Lost;
        Assert.Equal(ResultCode.NoQuorum, _gateway.Increment(timeoutMs: 40).Code); // No session could be opened.
        Assert.Equal(40, _gateway.TookMs);
        _shards.Draw = null;
        Assert.Equal("1", Text(_gateway.Increment().Result.Value));
        _shards.Enqueue(Fate.NotSent);
        _shards.Draw = _ => Fate.Lost;
        Assert.Equal(ResultCode.Indeterminate, _gateway.Increment(timeoutMs: 40).Code);
        Assert.Equal(40, _gateway.TookMs);
    }

    [Fact, Trait("Hazard", "34")]
    public void A_write_under_a_key_whose_answer_was_lost_gives_its_first_result_through_another_gateway()
    {
        var other = new VirtualGateway(_shards);
        var increment = Command.Increment(Bytes("n"), 1) with { WriteIdentity = new WriteIdentity.ByKey(Bytes("id")) };
        _shards.Draw = _ => Fate.AnswerLost;
        Assert.Equal(ResultCode.Indeterminate, _gateway.Run(increment, timeoutMs: 40).Code);
        _shards.Draw = null;

        // A refusal of the second gateway's attempt says nothing about the first gateway's attempt.
        _shards.Enqueue(ResultCode.Overloaded, ResultCode.NotLeader, Fate.AnswerLost, Fate.Answered);
        var answer = other.Run(increment, isRetry: true);
        Assert.Equal("1", Text(answer.Result.Value));
        Assert.Equal("1", _shards.Counter());
        Assert.Equal(0, _shards.Machine().SessionCount);
        Assert.Equal(ResultCode.KeyReused, other.Run(increment with { Delta = 2 }).Code);

        // If the write is not marked as a retry, a refusal is its answer.
        _shards.Enqueue(ResultCode.Overloaded);
        Assert.Equal(ResultCode.Overloaded, other.Run(increment).Code);
    }

    [Fact, Trait("Hazard", "52")]
    public void A_write_under_a_key_stays_in_doubt_when_its_shard_changes_the_mode()
    {
        var increment = Command.Increment(Bytes("n"), 1) with { WriteIdentity = new WriteIdentity.ByKey(Bytes("id")) };
        _shards.Enqueue(Fate.AnswerLost, ResultCode.InOtherMode, ResultCode.Overloaded, Fate.Answered);
        Assert.Equal("1", Text(_gateway.Run(increment).Result.Value));
        Assert.Equal("1", _shards.Counter());
    }

    [Fact, Trait("Hazard", "35")]
    public void A_write_whose_key_has_ended_is_refused_at_first_and_indeterminate_once_it_is_in_doubt()
    {
        var increment = Command.Increment(Bytes("n"), 1) with
        {
            WriteIdentity = new WriteIdentity.ByKey(Bytes("id"), default, UntilMs: 10_000),
        };
        _shards.Advance(60_000);
        var refused = _gateway.Run(increment);
        Assert.Equal(ResultCode.KeyExpired, refused.Code);
        Assert.True(refused.Result.Version.Counter > 60_000);
        Assert.Equal(ResultCode.SessionExpired, _gateway.Run(increment, isRetry: true).Code);
        Assert.Equal(0, _shards.Machine().Records.Count);
    }

    [Fact, Trait("Hazard", "35")]
    public void A_key_outlives_the_call_that_sends_its_write_again_whatever_life_it_was_given()
    {
        var increment = Command.Increment(Bytes("n"), 1);
        _shards.Enqueue(Fate.AnswerLost, Fate.Answered);
        _gateway.Run(increment with { WriteIdentity = new WriteIdentity.ByKey(Bytes("short"), new KeyTerms(1_000, 0)) });
        _gateway.Run(increment with { WriteIdentity = new WriteIdentity.ByKey(Bytes("long"), new KeyTerms(600_000, 0)) });
        _gateway.Run(increment with { WriteIdentity = new WriteIdentity.ByKey(Bytes("default")) });
        var lives = _shards.Attempts.ConvertAll(a => ((WriteIdentity.ByKey)a.WriteIdentity!).Terms.LifeMs);
        const long needed = EnoughMs + 50_000; // Allows for the clocks of two leaders.
        Assert.Equal([needed, needed, 600_000, 0], lives);
        Assert.Equal("3", _shards.Counter());
    }

    [Fact]
    public void A_client_that_wants_no_forwarding_is_told_the_leader_only_while_nothing_was_written()
    {
        _gateway.Increment();
        _shards.LedElsewhere = true;
        Assert.Equal(ResultCode.NotLeader, _gateway.Increment(forward: false).Code);
        _shards.LedElsewhere = false;
        _shards.Draw = _ =>
        {
            _shards.LedElsewhere = true;
            return Fate.AnswerLost;
        };
        Assert.Equal(ResultCode.Indeterminate, _gateway.Increment(forward: false).Code);
        Assert.Equal("2", _shards.Counter());
    }

    [Fact, Trait("Hazard", "34"), Trait("Hazard", "36")]
    public void Whatever_is_lost_every_answered_increment_is_counted_once()
    {
        for (var seed = 1; seed <= 20; seed++)
        {
            CountWhileAnythingIsLost(seed);
        }
    }

    private static void CountWhileAnythingIsLost(int seed)
    {
        var random = new Random(seed);
        var shards = new FakeShards();
        shards.Draw = _ => shards.DrawAnyTrouble(random);
        var gateway = new VirtualGateway(shards);
        var (counts, unknown, ended) = (new List<int>(), 0, 0);
        for (var client = 0; client < 16; client++)
        {
            Continue(timeoutMs: client == 0 ? 5 : EnoughMs, left: 60);
        }

        gateway.RunUntil(() => ended == 16, "all clients have their answers");
        shards.DeliverLate();
        var total = int.Parse(shards.Counter()!, CultureInfo.InvariantCulture);
        Assert.Equal(counts.Count, counts.Distinct().Count());
        Assert.InRange(total, counts.Count, counts.Count + unknown);
        Assert.True(counts.Count > 300, $"seed {seed}: {counts.Count} answers, {unknown} unknown");

        void Continue(int timeoutMs, int left)
        {
            if (left == 0)
            {
                ended++;
                return;
            }

            gateway.BeginIncrement(timeoutMs, done: answer =>
            {
                if (answer.Code == ResultCode.Ok)
                {
                    counts.Add(int.Parse(Text(answer.Result.Value), CultureInfo.InvariantCulture));
                }
                else if (answer.Code is ResultCode.Indeterminate or ResultCode.SessionExpired)
                {
                    unknown++;
                }
                else
                {
                    Assert.Contains(answer.Code, new[] { ResultCode.Overloaded, ResultCode.NoQuorum });
                }

                Continue(timeoutMs, left - 1);
            });
        }
    }
}
