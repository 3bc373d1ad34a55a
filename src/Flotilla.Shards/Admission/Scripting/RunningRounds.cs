using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// The rounds of scripts (<see cref="ScriptRound"/>) that have begun at a leader and have not ended. This class limits the memory that
/// they hold, by deciding which rounds may run.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>One round at a time is <em>large</em>: only the limits of a script bound its memory. It stays large until it ends, and it may
/// always run.</item>
/// <item>The other rounds share <see cref="SharedBytes"/>. The large round does not count, so it does not stop them.</item>
/// <item>If they exceed that limit, they wait until the large round has ended. The largest of them then takes its place.</item>
/// </list>
/// </remarks>
internal sealed class RunningRounds(MemoryClaim claim)
{
    /// <summary>The most concurrent rounds. The limit exists because a paused round holds memory.</summary>
    private const int MaxRounds = 16;

    private const int SharedBytes = 8 << 20;

    // Oldest first. IsLate says that the replica's turn for the working memory was already overdue when the round began.
    private readonly List<(ScriptRound Round, bool IsLate)> _rounds = [];
    private ScriptRound? _large;

    public bool Any => _rounds.Count > 0;

    /// <summary>The memory that all rounds hold.</summary>
    public long Bytes => Any ? _rounds.Sum(static running => running.Round.HeldBytes) : 0;

    /// <summary>Whether another round may begin.</summary>
    public bool HasCapacity => _rounds.Count < MaxRounds && IsWithinSharedLimit && !MustGiveUpTurn;

    private bool IsWithinSharedLimit => Bytes - (_large?.HeldBytes ?? 0) <= SharedBytes;

    // An overdue turn ends only when no round runs. While a round from before still runs, holding back new ones would not end it sooner.
    private bool MustGiveUpTurn => claim.IsOverdue && (!Any || _rounds[0].IsLate);

    public void Add(ScriptRound round) => _rounds.Add((round, claim.IsOverdue));

    public bool MayContinue(ScriptRound round) => round == _large || IsWithinSharedLimit;

    /// <summary>Makes a round the large one, so that it may keep many pages in memory. False if another round is large.</summary>
    public bool TryMakeLarge(ScriptRound round)
    {
        _large ??= round;
        return _large == round;
    }

    /// <summary>Chooses a large round if one is needed. Call it after a round has run.</summary>
    public void NoteGrowth()
    {
        if (_large is null && !IsWithinSharedLimit)
        {
            _large = _rounds.MaxBy(static running => running.Round.HeldBytes).Round;
        }
    }

    /// <summary>Forgets a round that has ended. Returns whether it was the large one, for which others may be waiting.</summary>
    public bool Remove(ScriptRound round)
    {
        _rounds.RemoveAll(running => running.Round == round);
        if (round != _large)
        {
            return false;
        }

        _large = null;
        NoteGrowth();
        return true;
    }
}
