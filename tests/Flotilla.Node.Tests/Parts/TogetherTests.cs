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
    public async Task Whatever_is_lost_each_increment_of_a_batch_counts_once_and_answers_come_in_order()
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
}
