using System.Text.Json.Nodes;
using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Transactions;

/// <summary>A record as it was read. A missing one has an empty value and no version.</summary>
internal sealed record SeenRecord(string Key, string Value = "", string? Version = null)
{
    /// <summary>A command of an atomic batch, which fails if the record has changed.</summary>
    public JsonObject IfUnchanged(string op, string? value = null)
    {
        var command = new JsonObject { ["op"] = op, ["key"] = Key };
        command.Add(Version is null ? new("ifAbsent", true) : new("ifVersion", Version));
        if (value is not null)
        {
            command["value"] = value;
        }

        return command;
    }
}

/// <summary>Sends requests of several keys by HTTP and Redis, one at a time. Once the cluster has healed, none may get an error.</summary>
internal sealed class TransactionClient(WholeRun run) : IDisposable
{
    private readonly RedisSession _session = new(run);

    /// <summary>Connects to a Redis port. False if none was reached.</summary>
    public Task<bool> OpenAsync() => _session.OpenAsync();

    /// <summary>Reads keys at one moment by HTTP; null after an error.</summary>
    public async Task<SeenRecord[]?> ReadAsync(params string[] keys)
    {
        var reply = await SendAsync(HttpMethod.Get, $"/kv?keys={string.Join(',', keys)}", body: null, []);
        var found = reply.Json["items"]?.AsArray()
            .Select(static item => new SeenRecord((string)item!["key"]!, (string)item["value"]!, (string)item["version"]!)).ToList();
        return found is null ? null : [.. keys.Select(key => found.Find(record => record.Key == key) ?? new SeenRecord(key))];
    }

    /// <summary>Reads values at one moment, in any of the three ways; null after an error.</summary>
    public async Task<string[]?> ReadValuesAsync(string[] keys)
    {
        // In mode quorum MGET reads key by key.
        var variant = run.Random.Next(run.Settings.UsesQuorum ? 2 : 3);
        return variant == 0 || !await OpenAsync() ? (await ReadAsync(keys))?.Select(static record => record.Value).ToArray()
            : variant == 1 ? (await MultiAsync([.. keys.Select(static key => new[] { "GET", key })])).Values
            : (await RequestAsync(["MGET", .. keys])).Values;
    }

    /// <summary>Sends an atomic batch. Half of them have an idempotency key, and are repeated at other nodes.</summary>
    public async Task<Outcome> CommitAsync(IEnumerable<JsonObject> commands)
    {
        var body = new JsonObject { ["atomic"] = true, ["commands"] = new JsonArray([.. commands]) }.ToJsonString();
        var (outcome, attempts) = (Outcome.Fail, run.Pick([1, 4]));
        (string, string)[] key = attempts == 1 ? [] : [("Idempotency-Key", $"batch-{run.Random.NextInt64()}")];
        for (var attempt = 0; attempt < attempts; attempt++)
        {
            // A proxy repeats a request without saying so.
            var (isRetry, saysSo) = (outcome == Outcome.Unknown, run.Random.Next(2) == 0);
            var reply = await SendAsync(HttpMethod.Post, "/batch", body, isRetry && saysSo ? [.. key, ("Idempotency-Retry", "true")] : key);
            var isLost = attempt + 1 < attempts && run.Random.Next(8) == 0;
            if (reply.Outcome == Outcome.Ok && !isLost)
            {
                run.Count($"batch {(reply.Status == 200 ? "committed" : "refused")}{(isRetry ? " after a retry" : "")}");
                return reply.Status == 200 ? Outcome.Ok : Outcome.Fail;
            }

            outcome = reply.Outcome == Outcome.Fail ? outcome : Outcome.Unknown;
        }

        return outcome;
    }

    /// <summary>Sends a Redis command. The values are the strings and numbers of its reply, with an empty one for a null.</summary>
    public Task<(Outcome Outcome, string[]? Values)> RequestAsync(params string[] command) => SendAsync([command]);

    /// <summary>
    /// Sends Redis commands as a transaction, and returns the values of the reply. The transaction has failed if a watched key has changed.
    /// </summary>
    public async Task<(Outcome Outcome, string[]? Values)> MultiAsync(string[][] commands)
    {
        var answer = await SendAsync([["MULTI"], .. commands, ["EXEC"]]);
        run.Count($"MULTI {answer.Outcome}");
        return answer;
    }

    /// <summary>Watches keys, and reads them. After an error it returns null, and nothing is watched.</summary>
    public async Task<string[]?> WatchAsync(string[] keys)
    {
        if (await RequestAsync(["WATCH", .. keys]) is (Outcome.Ok, _) && await RequestAsync(["MGET", .. keys]) is (_, { } values))
        {
            return values;
        }

        _session.Dispose();
        return null;
    }

    public void Dispose() => _session.Dispose();

    private async Task<HttpReply> SendAsync(HttpMethod method, string path, string? body, (string, string)[] headers)
    {
        var (mustSucceed, began, address) = (run.IsHealed, run.World.Now, run.AnyHttp());
        var reply = await HttpCall.SendAsync(address, method, path, body, headers);
        Say(began, $"{address} {path} {body} {string.Concat(headers)}", $"{reply}");
        WholeRun.Require(reply.Outcome == Outcome.Ok || !mustSucceed, $"Healing: all seems well, but {path} {body} gets {reply}");
        return reply;
    }

    private async Task<(Outcome Outcome, string[]? Values)> SendAsync(string[][] commands)
    {
        var (mustSucceed, began) = (run.IsHealed, run.World.Now);
        var request = string.Join(", ", commands.Select(static words => string.Join(' ', words)));
        var reply = _session.IsOpen ? (await _session.CallAsync(commands))[^1] : null;
        Say(began, request, reply);
        if (reply is "-ERR no such key" || (reply is "_" && commands is [.., ["EXEC"]]))
        {
            return (Outcome.Fail, null);
        }

        WholeRun.Require(!(mustSucceed && reply is ['-', ..]), $"Healing: all seems well, but {request} gets {reply}");
        return RedisCall.OutcomeOf(reply) is not Outcome.Ok and var outcome ? (outcome, null)
            : (Outcome.Ok, [.. reply!.Split([.. "*[] "], StringSplitOptions.RemoveEmptyEntries).Select(static value => value[1..])]);
    }

    // Without the dots that make elements long.
    private void Say(TimeSpan began, string request, string? reply) =>
        run.World.Say($"CLIENT since {began.TotalSeconds:F4}: {request} gets {reply}".Replace("..", "", StringComparison.Ordinal));
}
