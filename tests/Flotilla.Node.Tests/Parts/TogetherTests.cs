using System.Globalization;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests.Parts;

/// <summary>
/// Sends many commands at once, and loses some answers. Each command takes effect once, and the commands of one key keep their order.
/// </summary>
public sealed class TogetherTests : IDisposable
{
    private const int EnoughMs = 60_000;

    private readonly FakeShards _shards = new();
    private readonly FakeGateway _gateway;

    public TogetherTests() => _gateway = new FakeGateway(_shards);

    public void Dispose() => _gateway.Dispose();

    [SimulatedFact, Trait("Hazard", "34"), Trait("Hazard", "36")]
    public Task Whatever_is_lost_each_increment_of_a_batch_counts_once_and_answers_come_in_order() => CountInTroubleAsync();

    [SimulatedFact, Trait("Hazard", "36")]
    public async Task Increments_that_share_their_first_attempt_count_once_whatever_is_lost()
    {
        await OpenSessionAsync();
        await CountInTroubleAsync();
    }

    [SimulatedFact]
    public async Task Only_the_writes_without_a_result_are_repeated_and_keep_their_numbers()
    {
        await OpenSessionAsync();
        _shards.Enqueue(Fate.Answered, Fate.AnswerLost, ResultCode.NotLeader, ResultCode.Overloaded);
        var outcomes = await _gateway.RunAsync(Enumerable.Repeat(Command.Increment(Bytes("n"), 1), 4), EnoughMs);
        Assert.Equal(["1", "2", "3", ""], outcomes.Select(static outcome => Text(outcome.Result.Value)), StringComparer.Ordinal);
        Assert.Equal(ResultCode.Overloaded, outcomes[3].Code);

        await _gateway.RunAsync(Command.Delete(Bytes("n")), EnoughMs);
        var names = _shards.Attempts.ConvertAll(static attempt => (WriteIdentity.InSession)attempt.WriteIdentity!);
        Assert.Equal([0, 1, 2, 3, 1, 2, 4], names.Select(name => (int)(name.Sequence - names[0].Sequence)));
        Assert.Equal(names[^1].Sequence, names[^1].Mark);
    }

    [SimulatedFact]
    public async Task A_batch_whose_session_has_expired_runs_in_a_new_one_and_keeps_its_order()
    {
        await OpenSessionAsync();
        _shards.Apply(0, Command.CloseSession(new SessionId(new Raft.LogIndex(1), 0)));
        var outcomes = await _gateway.RunAsync(Enumerable.Repeat(Command.Increment(Bytes("n"), 1), 3), EnoughMs);
        Assert.Equal(["1", "2", "3"], outcomes.Select(static outcome => Text(outcome.Result.Value)), StringComparer.Ordinal);
        Assert.Equal(6, _shards.Attempts.Count);
    }

    [SimulatedFact]
    public async Task Idempotency_keys_of_a_batch_outlast_its_deadline_and_name_its_retries()
    {
        _shards.Enqueue(Fate.AnswerLost, Fate.Late);
        var increments = Enumerable.Range(0, 2).Select(static i =>
            Command.Increment(Bytes("n"), 1) with { WriteIdentity = new WriteIdentity.ByKey(Bytes($"{i}"), new KeyTerms(LifeMs: 1, 0)) });
        await _gateway.RunAsync(increments, EnoughMs);
        _shards.DeliverLate();
        Assert.Equal("2", _shards.Counter());
        Assert.All(_shards.Attempts, static attempt => Assert.True(((WriteIdentity.ByKey)attempt.WriteIdentity!).Terms.LifeMs > EnoughMs));
    }

    [SimulatedFact]
    public async Task The_last_of_several_puts_of_one_key_wins_also_when_all_of_them_are_lost_at_first()
    {
        for (var i = 0; i < 10; i++)
        {
            _shards.Plan.Enqueue(Fate.Lost);
        }

        var puts = Enumerable.Range(1, 10).Select(static i => Command.Put(Bytes("k"), Bytes($"{i}")));
        var outcomes = await _gateway.RunAsync(puts, EnoughMs);
        Assert.All(outcomes, static outcome => Assert.Equal(ResultCode.Ok, outcome.Code));
        Assert.Equal("10", Text(_shards.Machine().Get(Bytes("k")).Value));
        Assert.Equal(outcomes.OrderBy(static outcome => outcome.Result.Version), outcomes);
    }

    // Without an open session each write of a batch is a call from its start.
    private async Task OpenSessionAsync()
    {
        await _gateway.RunAsync(Command.Delete(Bytes("first")), EnoughMs);
        _shards.Attempts.Clear();
    }

    private async Task CountInTroubleAsync()
    {
        var random = SimulatedWorld.Current.Random;
        Fate[] troubles = [Fate.Lost, Fate.AnswerLost, Fate.Late, Fate.NotSent];
        _shards.Draw = _ => random.Next(2) == 0 ? troubles[random.Next(troubles.Length)] : Fate.Answered;
        var increments = Enumerable.Range(0, 600).Select(static i => Command.Increment(Bytes($"n{i % 7}"), 1));
        var outcomes = await _gateway.RunAsync(increments, EnoughMs);
        _shards.DeliverLate();
        for (var key = 0; key < 7; key++)
        {
            var answers = outcomes.Where((_, i) => i % 7 == key).Select(static outcome => Text(outcome.Result.Value));
            var counts = answers.Select(static text => int.Parse(text, CultureInfo.InvariantCulture)).ToArray();
            Assert.Equal(counts.Length, counts.Distinct().Count());
            Assert.Equal(counts.Length, counts.Max());
        }
    }
}
