using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Transactions;

/// <summary>
/// Append to strings and lists of any shards and read them, in transactions and key by key. The history must be strictly serializable.
/// </summary>
internal sealed class Appenders(WholeRun run)
{
    /// <summary>Elements are so long that a list soon needs pages.</summary>
    private const int ElementBytes = 100;

    private readonly string[] _strings = [.. Enumerable.Range(0, run.Pick([3, 8])).Select(_ => $"string-{run.Random.Next():x}")];
    private readonly string[] _lists = [.. Enumerable.Range(0, 2).Select(_ => $"list-{run.Random.Next():x}")];
    private readonly List<AppendStep> _history = [];
    private int _tokens;

    public async Task RunAsync(string name)
    {
        using var client = new TransactionClient(run);
        for (; !run.IsOver; await run.PauseAsync(0.25))
        {
            var keys = run.Pick(_strings, run.Random.Next(2, 5));
            await (run.Random.Next(await client.OpenAsync() ? 8 : 2) switch
            {
                0 => ReadAsync(client, name, keys),
                1 => SwapAsync(client, name, keys),
                2 => WatchAsync(client, name, keys[..2]),
                3 or 4 => SendAsync(client, name, [.. keys.Select(_ => AnyCommand())], []),
                _ => SendAsync(client, name, [AnyCommand()], []),
            });

            // A read right after the answer meets parts that are not finished.
            if (run.Random.Next(3) == 0 && _history.FindLast(step => step.Client == name) is { Commands: [.., var last] })
            {
                await SendAsync(client, name, [Read(last.Key)], []);
            }
        }
    }

    public async Task CheckAsync()
    {
        using var client = new TransactionClient(run);
        var final = new Dictionary<string, string>(StringComparer.Ordinal);
        foreach (var key in _strings.Concat(_lists))
        {
            _ = await client.OpenAsync();
            final[key] = string.Concat((await client.RequestAsync(IsList(key) ? ["LRANGE", key, "0", "-1"] : ["GET", key])).Values!);
        }

        var violation = AppendHistory.Check(_history, final);
        WholeRun.Require(violation is null, $"Serializability: {violation}");
    }

    private static bool IsList(string key) => key.StartsWith("list", StringComparison.Ordinal);

    private static string[] Read(string key) => [IsList(key) ? "LLEN" : "GET", key];

    private static AppendCommand Seen(string key, string? value) => new(key, null, value?.Length, value);

    private static AppendCommand CommandOf(string[] words, string? reply) => words[0] == "GET" ? Seen(words[1], reply)
        : new(words[1], words.ElementAtOrDefault(2), reply is null ? null : int.Parse(reply) * (IsList(words[1]) ? ElementBytes : 1));

    private string NewToken() => $"({_tokens++})";

    private string[] AnyCommand()
    {
        var key = run.Pick([.. _strings, .. _lists]);
        return run.Random.Next(5) < 2 ? Read(key)
            : IsList(key) ? ["RPUSH", key, NewToken().PadRight(ElementBytes, '.')]
            : ["APPEND", key, NewToken()];
    }

    private async Task ReadAsync(TransactionClient client, string name, string[] keys)
    {
        var startUs = run.World.NowUs;
        if (await client.ReadValuesAsync(keys) is { } values)
        {
            Record(name, startUs, Outcome.Ok, [.. keys.Zip(values, Seen)]);
        }
    }

    /// <summary>An atomic batch appends by conditional puts. What its conditions guard counts as read at its own moment.</summary>
    private async Task SwapAsync(TransactionClient client, string name, string[] keys)
    {
        if (await client.ReadAsync(keys) is { } records)
        {
            var startUs = run.World.NowUs;
            var appends = Array.ConvertAll(keys, key => new AppendCommand(key, run.Random.Next(3) == 0 ? null : NewToken(), null));
            var outcome = await client.CommitAsync(records.Zip(appends, static (record, append) =>
                append.Token is null ? record.IfUnchanged("check") : record.IfUnchanged("put", record.Value + append.Token)));
            Record(name, startUs, outcome, [.. records.Select(static record => Seen(record.Key, record.Value)), .. appends]);
        }
    }

    private async Task WatchAsync(TransactionClient client, string name, string[] keys)
    {
        if (await client.WatchAsync(keys) is { } values)
        {
            await SendAsync(client, name, [AnyCommand(), AnyCommand()], [.. keys.Zip(values, Seen)]);
        }
    }

    private async Task SendAsync(TransactionClient client, string name, string[][] commands, AppendCommand[] watched)
    {
        var startUs = run.World.NowUs;
        var (outcome, replies) = await (commands is [var only] ? client.RequestAsync(only) : client.MultiAsync(commands));
        Record(name, startUs, outcome, [.. watched, .. commands.Select((words, i) => CommandOf(words, replies?[i]))]);
    }

    private void Record(string name, long startUs, Outcome outcome, AppendCommand[] commands)
    {
        _history.Add(new AppendStep(name, startUs, run.World.NowUs, outcome, commands));
        run.Count($"append step {outcome}");
    }
}
