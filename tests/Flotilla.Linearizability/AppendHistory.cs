namespace Flotilla.Linearizability;

/// <summary>An APPEND or a GET.</summary>
/// <param name="Key">The key.</param>
/// <param name="Token">What it appends, which no other command does; null for a GET.</param>
/// <param name="Length">The length of the value afterwards; null without a reply.</param>
/// <param name="Read">What a GET has returned; null if it has asked only for the length.</param>
public sealed record AppendCommand(string Key, string? Token, int? Length, string? Read = null);

/// <summary>Commands that take effect at one moment: a single one, or those of a transaction.</summary>
/// <param name="Client">Who sent them. Its steps are added in their order.</param>
/// <param name="StartUs">When their pipeline was sent.</param>
/// <param name="EndUs">When it was answered.</param>
/// <param name="Outcome">What the client knows.</param>
/// <param name="Commands">The commands.</param>
public sealed record AppendStep(string Client, long StartUs, long EndUs, Outcome Outcome, AppendCommand[] Commands)
{
    public override string ToString() => $"{Client} {StartUs}..{EndUs} {Outcome} "
        + string.Join(", ", Commands.Select(static one => $"{(one.Token is null ? "GET" : "APPEND")} {one.Key} {one.Token} {one.Length}"));
}

/// <summary>
/// Checks that a history over several keys is strictly serializable, so that a single Redis could have given it. The final values show the
/// order of each key's writes, as in Elle (Kingsbury and Alvaro, VLDB 2020). So it needs no search. A step comes after:
/// <list type="number">
/// <item>the step whose write it reads or continues;</item>
/// <item>each step that has read the value that it changes;</item>
/// <item>each step that was answered before it began, and each earlier answered step of its client.</item>
/// </list>
/// An order of all steps exists exactly if these dependencies have no cycle.
/// </summary>
public sealed class AppendHistory
{
    private readonly List<Effect> _effects;
    private readonly ILookup<(string Key, int Length), int> _writers;
    private readonly ILookup<(string Key, int Length), int> _readers;
    private readonly bool[] _isOrdered;

    /// <summary>Each of these steps must come before the one in front of it, for its reason.</summary>
    private readonly List<(int Step, string Why)> _path = [];

    private AppendHistory(List<Effect> effects)
    {
        (_effects, _isOrdered) = (effects, new bool[effects.Count]);
        var all = effects.SelectMany(static (effect, step) => effect.Accesses.Select(access => (Access: access, Step: step))).ToList();
        (_writers, _readers) = (Steps(writes: true), Steps(writes: false));

        ILookup<(string, int), int> Steps(bool writes) =>
            all.Where(one => one.Access.Writes == writes).ToLookup(static one => (one.Access.Key, one.Access.To), static one => one.Step);
    }

    /// <summary>Why no order of the steps gives this history; null if one does.</summary>
    /// <param name="history">The steps.</param>
    /// <param name="final">The values at the end. They were empty at the beginning.</param>
    public static string? Check(IReadOnlyList<AppendStep> history, IReadOnlyDictionary<string, string> final)
    {
        var effects = new List<Effect>();
        foreach (var step in history.OrderBy(static step => step.StartUs))
        {
            var isSeen = step.Commands.Any(one => one.Token is { } token && final[one.Key].Contains(token, StringComparison.Ordinal));
            if (isSeen || step.Outcome == Outcome.Ok)
            {
                var known = step.Commands.Where(static one => one is not { Token: null, Length: null });
                effects.Add(new Effect(step, [.. known.Select(one => Access.Of(one, final[one.Key]))]));
            }
        }

        var graph = new AppendHistory(effects);
        return effects.Select(graph.Contradiction)
            .Concat(final.Select(one => graph.WasWritten(one.Key, one.Value.Length) ? null : $"{one.Key} ends with a repeated write"))
            .Concat(effects.Select((_, step) => graph.CycleBefore(step, why: "")))
            .FirstOrDefault(static violation => violation is not null);
    }

    private bool WasWritten(string key, int length) => length == 0 || _writers.Contains((key, length));

    private string? Contradiction(Effect effect)
    {
        var isIsolated = effect.Accesses.GroupBy(static access => access.Key, StringComparer.Ordinal)
            .All(static key => key.Zip(key.Skip(1)).All(static pair => pair.First.To == pair.Second.From));
        return effect.Step.Outcome == Outcome.Fail ? $"a refused step has taken effect: {effect.Step}"
            : effect.Accesses.Any(static access => access.From < 0) ? $"the final values contradict {effect.Step}"
            : !effect.Accesses.All(access => WasWritten(access.Key, access.From)) ? $"a repeated write precedes {effect.Step}"
            : !isIsolated ? $"a value has changed during {effect.Step}"
            : null;
    }

    /// <summary>A depth-first search. It stays shallow, because the steps that began earlier are ordered already.</summary>
    private string? CycleBefore(int step, string why)
    {
        if (_isOrdered[step])
        {
            return null;
        }

        var first = _path.FindIndex(one => one.Step == step);
        _path.Add((step, why));
        if (first >= 0)
        {
            return "a cycle:" + string.Concat(_path.Skip(first + 1).Reverse().Select(one => $"\n{_effects[one.Step].Step}\n  {one.Why}"));
        }

        foreach (var (before, reason) in Predecessors(step))
        {
            if (before != step && CycleBefore(before, reason) is { } cycle)
            {
                return cycle;
            }
        }

        _path.RemoveAt(_path.Count - 1);
        _isOrdered[step] = true;
        return null;
    }

    private IEnumerable<(int Step, string Why)> Predecessors(int index)
    {
        var (step, accesses) = _effects[index];
        var earlier = Enumerable.Range(0, index).Where(other => _effects[other].Step is { Outcome: Outcome.Ok } answered
            && (answered.EndUs < step.StartUs || answered.Client == step.Client));
        return earlier.Select(static other => (other, "is answered before the next"))
            .Concat(accesses.SelectMany(one => _writers[(one.Key, one.From)].Select(other => (other, $"writes {one.Key} for the next"))))
            .Concat(accesses.Where(static one => one.Writes)
                .SelectMany(one => _readers[(one.Key, one.From)].Select(other => (other, $"reads {one.Key} before the next writes it"))));
    }

    /// <summary>A step that has taken effect.</summary>
    private sealed record Effect(AppendStep Step, Access[] Accesses);

    /// <summary>The length of a value before and after a command. The first is negative if the final value contradicts it.</summary>
    private readonly record struct Access(string Key, int From, int To)
    {
        public bool Writes => To > From;

        public static Access Of(AppendCommand command, string final)
        {
            var from = command.Token is { } token ? final.IndexOf(token, StringComparison.Ordinal)
                : command.Length <= final.Length && final.StartsWith(command.Read ?? "", StringComparison.Ordinal) ? command.Length.Value
                : -1;
            var to = from + (command.Token?.Length ?? 0);
            return new Access(command.Key, (command.Length ?? to) == to ? from : -1, to);
        }
    }
}
