using Flotilla.Primitives;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Simulation.WholeNodes.Transactions;

namespace Flotilla.Simulation.WholeNodes.Pipelines;

/// <summary>
/// Clients of the standalone Redis port send pipelines over all shards, under faults and slot moves. The commands of each connection must
/// take effect in their order (<see cref="WriteSeries"/>). That tests the order of the writers' commands and of the readers' commands.
/// </summary>
internal sealed class PipelineRun(WholeRun run)
{
    private const double FaultSeconds = 4;

    private readonly WriteSeries[] _series = [new("a"), new("b")];

    // Healing can take much longer than the faults, and shows little about the order.
    private double LongestPauseSeconds => run.Phase == RunPhase.Healing ? 1 : 0.15;

    /// <summary>The leaderless modes keep no order across slots, so the operator does not switch to them.</summary>
    public static RunSettings SettingsOf(RunSettings drawn) =>
        drawn with { SendsPipelines = true, Shards = Math.Max(2, drawn.Shards), UsesQuorum = false };

    public async Task RunAsync()
    {
        await run.AwaitLevelAsync(FormatLevel.OrderedPipelines);
        Task[] clients = [.. _series.Select(WriteAsync), .. _series.Select(ReadAsync)];
        Func<Task> strike = run.Seed % 2 == 0 ? new StepFaults(run).RunAsync : new HostFaults(run).RunAsync;
        await run.StrikeAndHealAsync([.. clients.Select(run.BeginAsync)], strike, FaultSeconds);
        Array.ForEach(_series, series => series.Check(run));
    }

    // The numbers in the reply to GET or MGET, with 0 for a missing key. Null if the read has failed.
    private static int[]? ValuesIn(string? reply) => reply is null or ['-', ..]
        ? null
        : Array.ConvertAll(reply.Trim('*', '[', ']').Split(' '), static value => value is ['$', _, ..] ? int.Parse(value[1..]) : 0);

    private async Task WriteAsync(WriteSeries series)
    {
        using var session = new RedisSession(run);
        for (; !run.IsOver; await run.PauseAsync(LongestPauseSeconds))
        {
            if (!await session.OpenAsync())
            {
                continue;
            }

            var steps = Enumerable.Range(0, 2 + run.Random.Next(7)).SelectMany(_ => NextSteps(series)).ToArray();
            var replies = await CallAsync(session, [.. steps.Select(static step => step.Command)]);
            foreach (var (step, reply) in steps.Zip(replies))
            {
                step.TakeReply?.Invoke(reply);
            }
        }
    }

    // Mostly commands that can share a transaction, and now and then one that ends it.
    private Step[] NextSteps(WriteSeries series)
    {
        var keys = run.Pick(series.Keys, 2);
        var kind = run.Random.Next(16);
        if (kind < 2)
        {
            var seen = series.Last;
            return [new($"GET {keys[0]}", reply => NoteOwnRead(series, keys[0], reply, seen))];
        }

        var number = kind < 5 ? series.Begin(keys) : series.Begin(keys[0]);
        void End(string? reply) => series.End(number, reply);
        return kind switch
        {
            2 or 3 => [new($"MSET {keys[0]} {number} {keys[1]} {number}", End)],
            4 => [new("MULTI"), new($"SET {keys[0]} {number}"), new($"SET {keys[1]} {number}"), new("EXEC", End)],
            5 => [new($"EVAL return(redis.call('set',KEYS[1],ARGV[1])) 1 {keys[0]} {number}", End)],
            6 => [new($"GETSET {keys[0]} {number}", End)],
            _ => [new($"SET {keys[0]} {number}", End)],
        };
    }

    private void NoteOwnRead(WriteSeries series, string key, string? reply, int seen)
    {
        if (ValuesIn(reply) is [var value])
        {
            WholeRun.Require(value <= seen, $"Pipelines: a writer reads {key} = {value} before that write, directly after write {seen}");
            series.NoteRead("the writer", key, value, seen);
            run.Count("own write read");
        }
    }

    private async Task ReadAsync(WriteSeries series)
    {
        using var session = new RedisSession(run);
        var seen = 0;
        for (; !run.IsOver; await run.PauseAsync(LongestPauseSeconds / 2))
        {
            if (!await session.OpenAsync())
            {
                continue;
            }

            var reads = Enumerable.Range(0, 2 + run.Random.Next(9)).Select(_ => run.Pick(series.Keys, run.Random.Next(20) == 0 ? 3 : 1));
            string[][] keysOfReads = [.. reads];
            var replies = await CallAsync(
                session, Array.ConvertAll(keysOfReads, static keys => $"{(keys.Length > 1 ? "MGET" : "GET")} {string.Join(' ', keys)}"));
            foreach (var (keys, reply) in keysOfReads.Zip(replies))
            {
                // MGET is atomic, so each of its values counts for all its keys.
                var values = ValuesIn(reply) ?? [];
                seen = values.Append(seen).Max();
                foreach (var (key, value) in keys.Zip(values))
                {
                    series.NoteRead("a reader", key, value, seen);
                }
            }
        }
    }

    private async Task<string?[]> CallAsync(RedisSession session, string[] commands)
    {
        var mustSucceed = run.IsHealed;
        var replies = await session.CallAsync(Array.ConvertAll(commands, static command => command.Split(' ')));
        var error = Array.Find(replies, static reply => reply is ['-', ..]);
        WholeRun.Require(!mustSucceed || error is null, $"Healing: all seems well, but a pipeline gets {error}");
        run.Count(error is null ? "pipeline" : "pipeline with an error");
        return replies;
    }

    private sealed record Step(string Command, Action<string?>? TakeReply = null);
}
