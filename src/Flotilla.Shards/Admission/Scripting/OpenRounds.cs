using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// The rounds whose batches are on their way through the log, with no other write to their slot behind them. Later scripts may continue
/// such a round over its changes. So the leader runs scripts while its followers store the earlier ones.
/// </summary>
internal sealed class OpenRounds
{
    /// <summary>Each takes memory.</summary>
    private const int MaxRounds = 16;

    private readonly List<(Slot Slot, ScriptRound Round, LogIndex? LastEntry)> _rounds = [];

    public bool Any => _rounds.Count > 0;

    public bool Has(Slot slot) => _rounds.Exists(open => open.Slot == slot);

    /// <summary>Keeps a round that has just passed its batches on.</summary>
    public void Add(Slot slot, ScriptRound round)
    {
        if (_rounds.Count < MaxRounds)
        {
            _rounds.Add((slot, round, null));
        }
    }

    /// <summary>Removes and returns the round of a slot; null if it has none.</summary>
    public ScriptRound? Take(Slot slot)
    {
        var round = _rounds.Find(open => open.Slot == slot).Round;
        _rounds.RemoveAll(open => open.Slot == slot);
        return round;
    }

    /// <summary>No earlier write waits to be proposed, so the batches of all rounds lie in the log up to this entry.</summary>
    public void NoteProposed(LogIndex lastEntry)
    {
        for (var i = 0; i < _rounds.Count; i++)
        {
            _rounds[i] = _rounds[i] with { LastEntry = _rounds[i].LastEntry ?? lastEntry };
        }
    }

    /// <summary>Forgets the rounds whose batches are applied. A new round finds their changes in the records.</summary>
    public void ForgetUpTo(LogIndex applied) => _rounds.RemoveAll(open => open.LastEntry <= applied);
}
