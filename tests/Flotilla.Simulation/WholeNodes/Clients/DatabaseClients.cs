using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>
/// Send pipelines and transactions over the keys of one Redis database. A single Redis must be able to give their history. One value is
/// longer than the stored result of any other write may be.
/// </summary>
internal sealed class DatabaseClients(WholeRun run)
{
    /// <summary>Whoever writes it also creates and deletes <see cref="Missing"/>, so watching that one guards it.</summary>
    private const string Guarded = "guarded";
    private const string Missing = "missing";

    private static readonly string[] Keys = ["a", "b", "c"];

    private readonly List<AppendStep> _history = [];
    private readonly string[] _select = ["SELECT", $"{1 + run.Random.Next(15)}"];
    private int _tokens;

    public async Task RunAsync(string name)
    {
        using var session = new RedisSession(run);
        for (; !run.IsOver && !run.Settings.UsesQuorum; await run.PauseAsync(0.25))
        {
            if (await session.OpenAsync())
            {
                var reads = run.Pick([0, 0.4, 1]);
                await (run.Random.Next(4) == 0
                    ? GuardAsync(session, name)
                    : SendAsync(session, name, Some(6, () => Some(run.Random.Next(5) == 0 ? 3 : 1, () => AnyCommand(reads)))));
            }
        }
    }

    public async Task CheckAsync()
    {
        using var session = new RedisSession(run);
        var final = new Dictionary<string, string>(StringComparer.Ordinal);
        foreach (var key in run.Settings.UsesQuorum ? [] : Keys.Append(Guarded))
        {
            var reply = await session.OpenAsync() ? (await session.CallAsync(_select, ["GET", key]))[1] : null;
            WholeRun.Require(reply is [not '-', ..], $"Database: at the end GET {key} gets {reply}");
            final[key] = reply![1..];
        }

        var violation = AppendHistory.Check(_history, final);
        WholeRun.Require(violation is null, $"Database: no single Redis gives this history: {violation}");
    }

    private static AppendCommand CommandOf(string[] words, string? reply) => words[0] == "GET"
        ? new(words[1], null, reply?.Length - 1, reply?[1..])
        : new(words[1], words[2], reply is null ? null : int.Parse(reply[1..]));

    private T[] Some<T>(int most, Func<T> make) => [.. Enumerable.Range(0, 1 + run.Random.Next(most)).Select(_ => make())];

    private string[] AnyCommand(double reads) => run.Random.NextDouble() < reads ? ["GET", run.Pick(Keys)] : Append(run.Pick(Keys));

    private string[] Append(string key) => ["APPEND", key, $"<{new string('x', _tokens == 0 ? 12_000 : 0)}{_tokens++}>"];

    // A step of several commands is a transaction. Returns the last step.
    private async Task<AppendStep> SendAsync(RedisSession session, string name, string[][][] steps)
    {
        var (startUs, mustSucceed, at) = (run.World.NowUs, run.IsHealed, 0);
        var replies = await session.CallAsync(
            [_select, .. steps.SelectMany(static step => step.Length > 1 ? [["MULTI"], .. step, ["EXEC"]] : step)]);
        foreach (var step in steps)
        {
            var reply = replies[at += step.Length > 1 ? step.Length + 2 : 1];
            WholeRun.Require(!(mustSucceed && reply is ['-', ..]), $"Healing: all seems well, but a database answers {reply}");
            var outcome = step.Length > 1 && reply == "_" ? Outcome.Fail : RedisCall.OutcomeOf(reply);
            var each = outcome != Outcome.Ok ? new string?[step.Length] : (step.Length > 1 ? reply![2..^1] : reply!).Split();
            var commands = step.Where(static words => words[1] != Missing).Zip(each, CommandOf);
            _history.Add(new AppendStep(name, startUs, run.World.NowUs, outcome, [.. commands]));
            run.Count($"database step {outcome}");
        }

        return _history[^1];
    }

    private async Task GuardAsync(RedisSession session, string name)
    {
        _ = await session.CallAsync(_select, ["WATCH", Missing]);
        var read = session.IsOpen ? await SendAsync(session, name, [[["GET", Guarded]]]) : null;
        await run.PauseAsync(0.3);
        if (session.IsOpen
            && await SendAsync(session, name, [[Append(Guarded), ["SET", Missing, "1"], ["DEL", Missing]]]) is { Outcome: Outcome.Ok } step)
        {
            run.Count("database transaction that watched a missing key");
            WholeRun.Require(
                step.Commands[0].Length == read!.Commands[0].Length + step.Commands[0].Token!.Length,
                $"Database: WATCH has missed a write between {read} and {step}");
        }
    }
}
