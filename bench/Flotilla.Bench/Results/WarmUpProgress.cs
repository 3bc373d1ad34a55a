namespace Flotilla.Bench.Results;

/// <summary>
/// Decides when a warm-up may end. While the runtime compiles hot code, the rate rises in steps with short plateaus between them. So the
/// rate counts as steady only after several rounds in a row without a gain.
/// </summary>
internal sealed class WarmUpProgress
{
    private const int SteadyRounds = 2;
    private const double LeastGain = 1.03;

    private readonly Dictionary<string, double> _bestRateByStep = new(StringComparer.Ordinal);
    private int _roundsWithoutGain;
    private bool _hasGained;

    /// <summary>Whether the rate has stopped rising. A scenario that reports no rate is always steady.</summary>
    public bool IsSteady => _bestRateByStep.Count == 0 || _roundsWithoutGain >= SteadyRounds;

    /// <summary>Takes the figures of one step of the present round.</summary>
    public void Add(string step, Figure[] figures)
    {
        if (figures[0] is { Name: Figure.Rate, Value: var rate } && rate > _bestRateByStep.GetValueOrDefault(step) * LeastGain)
        {
            _bestRateByStep[step] = rate;
            _hasGained = true;
        }
    }

    public void EndRound()
    {
        _roundsWithoutGain = _hasGained ? 0 : _roundsWithoutGain + 1;
        _hasGained = false;
    }
}
