using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// Pipelines Lua scripts, so that the leader can run new scripts while its followers still store the effects of earlier ones. A
/// <em>round</em> (<see cref="ScriptRound"/>) is a group of scripts of one slot that have run on shared, uncommitted changes. It stays
/// <em>open</em> while its effects are proposed but not applied, and no other write to the slot has followed. Later scripts may continue an
/// open round, on top of its changes.
/// </summary>
internal sealed class OpenRounds
{
    /// <summary>The most open rounds. The limit exists because each round holds memory.</summary>
    private const int MaxRounds = 16;

    // LastEntry is the log entry up to which a round's batches reach; null while they are not all proposed.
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

    /// <summary>
    /// Records that the batches of all rounds are in the log up to this entry. Call it when no write waits to be proposed.
    /// </summary>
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
