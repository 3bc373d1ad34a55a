namespace Flotilla.Linearizability;

/// <summary>An APPEND or a GET.</summary>
/// <param name="Key">The key.</param>
/// <param name="Token">What it appends, which no other command does; null for a GET.</param>
/// <param name="Length">The length of the value afterwards; null without a reply.</param>
/// <param name="Read">What a GET has returned.</param>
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
/// Checks that a single Redis could have given a history over several keys. The final values show the order of each key's writes, as in
/// Elle (Kingsbury and Alvaro, VLDB 2020). So it needs no search: it replays any step that may be next, until none is left.
/// </summary>
public static class AppendHistory
{
    /// <summary>Why no single Redis gives this history; null if one does.</summary>
    /// <param name="history">The steps.</param>
    /// <param name="final">The values at the end. They were empty at the beginning.</param>
    public static string? Check(IReadOnlyList<AppendStep> history, IReadOnlyDictionary<string, string> final)
    {
        // For each command of a step that took effect: the length of its value before and after it.
        var left = new List<(AppendStep Step, (string Key, int From, int To)[] Spans)>();
        foreach (var step in history)
        {
            var spans = step.Commands.Where(static one => (one.Token ?? one.Read) is not null).Select(SpanOf).ToArray();
            var took = Array.Exists(spans, static span => span.From >= 0);
            if (step.Outcome == Outcome.Fail ? took : (took || step.Outcome == Outcome.Ok) && spans.Any(static span => span.From < 0))
            {
                return $"the final values contradict {step}";
            }

            left.AddRange(took ? [(step, spans)] : []);
        }

        left = [.. left.OrderBy(static one => one.Step.StartUs)];
        var waiting = left.SelectMany(static one => one.Spans).CountBy(static span => (span.Key, span.From)).ToDictionary();
        var lengths = final.Keys.ToDictionary(static key => key, static _ => 0, StringComparer.Ordinal);
        while (left.Count > 0)
        {
            if (Enumerable.Range(0, left.Count).FirstOrDefault(MayBeNext, -1) is not (>= 0 and var next))
            {
                return $"none of these can be next:\n{string.Join('\n', left.Take(12).Select(static one => one.Step))}";
            }

            foreach (var (key, from, to) in left[next].Spans)
            {
                (lengths[key], waiting[(key, from)]) = (to, waiting[(key, from)] - 1);
            }

            left.RemoveAt(next);
        }

        return final.All(one => lengths[one.Key] == one.Value.Length) ? null : "a value ends with a write that was repeated";

        (string Key, int From, int To) SpanOf(AppendCommand command)
        {
            var from = command.Token is { } token ? final[command.Key].IndexOf(token, StringComparison.Ordinal)
                : final[command.Key].StartsWith(command.Read!, StringComparison.Ordinal) ? command.Read!.Length
                : -1;
            var to = from + (command.Token?.Length ?? 0);
            return (command.Key, (command.Length ?? to) == to ? from : -1, to);
        }

        // It fits the values, overwrites nothing that another step must still read, and overtakes no step that came before it.
        bool MayBeNext(int index) => left[index] is var (step, spans)
            && spans.Index().All(one => one.Item is var (key, from, to)
                && from == spans.Take(one.Index).Where(span => span.Key == key).Select(static span => span.To).LastOrDefault(lengths[key])
                && (from == to || waiting[(key, from)] == spans.Count(span => span.Key == key && span.From == from)))
            && !left.Take(index).Any(other => other.Step.Outcome == Outcome.Ok
                && (other.Step.EndUs < step.StartUs || other.Step.Client == step.Client));
    }
}
