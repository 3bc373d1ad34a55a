using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Limits.Model;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>
/// Sends requests for keys of its own. Each must get the model's reply, or be refused as a whole. After a refusal it reads the keys,
/// which must be unchanged.
/// </summary>
internal sealed class ModelClient(WholeRun run, OwnedKeys keys) : IDisposable
{
    private readonly RedisSession _session = new(run) { Database = keys.Database };

    /// <summary>Sends random requests, until the clients stop or an outcome is unknown.</summary>
    public async Task RunAsync()
    {
        var commands = new RandomCommands(run, keys);
        for (; !run.IsOver && !keys.IsInDoubt; await run.PauseAsync(run.Phase == RunPhase.Healing ? 1 : 0.2))
        {
            await SendAsync([.. Enumerable.Range(0, run.Pick([1, 1, 3])).Select(_ => commands.Next())]);
        }
    }

    /// <summary>Sends a pipeline, and checks its replies.</summary>
    public async Task SendAsync(Request[] requests)
    {
        var sent = run.World.Now;
        var exchanges = await ExchangeAsync(requests);
        foreach (var exchange in exchanges)
        {
            run.World.Say($"CLIENT of {keys} since {sent.TotalSeconds:F4} at {_session.Address}: {exchange}");
            Count(exchange);
        }

        keys.Take(exchanges, sent, run.World.Now);
        var refused = Array.FindAll(exchanges, static one => one.Outcome == Outcome.Fail);
        if (refused.Length > 0 && !keys.IsInDoubt)
        {
            var words = refused.SelectMany(static one => one.Request.Commands).SelectMany(static command => command);
            var named = keys.Prefixes.SelectMany(OwnedKeys.KeysOf).Intersect(words, StringComparer.Ordinal);
            Match(keys.States, await ReadAsync(keys.States, named), "Refusal: a refused request has changed");
        }
    }

    /// <summary>Reads all keys from a healthy cluster. They must have a state that the replies allow.</summary>
    public async Task CheckAsync() =>
        Match(keys.States, await ReadAllAsync(keys.States, keys.Prefixes.SelectMany(OwnedKeys.KeysOf)), "Model: at the end in");

    /// <summary>After a loss of writes, each slot must have a state that it had between two times. The model continues with it.</summary>
    public async Task RewindAsync(string cause, TimeSpan begin, TimeSpan end)
    {
        List<Keyspace> found = [new([])];
        foreach (var prefix in keys.Prefixes)
        {
            var states = keys.StatesBetween(begin, end)
                .Select(state => new Keyspace(state.Values.Where(one => one.Key.StartsWith(prefix, StringComparison.Ordinal))))
                .DistinctBy(static state => state.ToString(), StringComparer.Ordinal).ToList();
            var fitting = Match(states, await ReadAllAsync(states, OwnedKeys.KeysOf(prefix)), $"{cause}: no state of that time fits");
            found = [.. found.SelectMany(others => fitting.Select(state => new Keyspace(others.Values.Concat(state.Values))))];
        }

        var isLatest = keys.States.Exists(state => state.ToString() == found[0].ToString());
        run.Count($"{cause} {(isLatest ? "keeps the last" : "gives an earlier")} state");
        keys.Reset(found, run.World.Now);
    }

    public void Dispose() => _session.Dispose();

    private List<Keyspace> Match(List<Keyspace> states, Exchange[] reads, string failure)
    {
        var fitting = states.FindAll(state => OwnedKeys.Difference(state, reads) is null);
        return fitting.Count > 0 ? fitting : throw new ClaimException($"{failure} {keys}: {OwnedKeys.Difference(states[0], reads)}");
    }

    private async Task<Exchange[]> ReadAllAsync(List<Keyspace> states, IEnumerable<string> names)
    {
        var reads = await ReadAsync(states, names);
        var failed = Array.Find(reads, static one => one.Outcome != Outcome.Ok);
        WholeRun.Require(reads.Length > 0 && failed is null, $"Healing: {keys} can't be read: {failed}");
        return reads;
    }

    private Task<Exchange[]> ReadAsync(List<Keyspace> states, IEnumerable<string> names) => ExchangeAsync(
    [
        .. names.SelectMany(key => states.SelectMany(state => state.ReadsOf(key)))
            .DistinctBy(static words => string.Join(' ', words), StringComparer.Ordinal).Select(Request.Lone),
    ]);

    /// <summary>Returns nothing if no node was reached.</summary>
    private async Task<Exchange[]> ExchangeAsync(Request[] requests)
    {
        var mustServe = run.IsHealed;
        if (requests.Length == 0 || !await _session.OpenAsync())
        {
            return [];
        }

        var replies = await _session.CallAsync([.. requests.SelectMany(static request => request.Sent)]);
        var exchanges = new List<Exchange>();
        var next = 0;
        foreach (var request in requests)
        {
            var own = replies[next..(next + request.Sent.Length)];
            next += own.Length;
            var exchange = new Exchange(request, own[^1]) { QueueErrors = string.Concat(own[..^1].Where(static one => one is ['-', ..])) };
            if (mustServe && exchange is { Outcome: not Outcome.Ok, Reply: not null, Limit: null })
            {
                throw new ClaimException($"Healing: all seems well, but {exchange}");
            }

            exchanges.Add(exchange);
        }

        return [.. exchanges];
    }

    private void Count(Exchange exchange)
    {
        var request = exchange.Request;
        run.Count($"{request.Form} {(exchange.Limit is null ? exchange.Outcome : "beyond a limit")}");
        if (exchange.Limit is { } limit)
        {
            run.Count($"limit of {limit}");
        }

        if (exchange.Outcome == Outcome.Ok)
        {
            Array.ForEach(request.Commands, command => run.Count(command[0]));
            if (exchange.Reply!.Contains(Replies.WrongType, StringComparison.Ordinal))
            {
                run.Count($"{request.Form} with WRONGTYPE");
            }
        }
    }
}
