using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>The keys that the clients of both protocols share. Every value that is put is unique.</summary>
internal static class SharedKeys
{
    public const string RegisterPrefix = "register-";

    public static readonly string[] Registers = Make(RegisterPrefix, 8);
    public static readonly string[] Counters = Make("counter-", 3);

    /// <summary>
    /// Keys that clients watch. They are never deleted: <c>WATCH</c> does not notice that a missing key was written and deleted again.
    /// </summary>
    public static readonly string[] Watched = Make("watched-", 2);

    public static readonly string[] All = [.. Registers, .. Counters, .. Watched];

    private static string[] Make(string prefix, int count) => [.. Enumerable.Range(0, count).Select(i => $"{prefix}{i}")];
}

/// <summary>
/// Reads and writes the shared keys by HTTP, and records the history. Half of its writes have an idempotency key, and are repeated at
/// other nodes. Such a write is still one operation, so it must take effect once.
/// </summary>
internal sealed class HttpWriter(WholeRun run, string name)
{
    /// <summary>The name of the client that reads all keys at the end.</summary>
    public const string Last = "last";

    private int _values;
    private int _writes;

    public async Task RunAsync()
    {
        for (; !run.IsOver; await run.PauseAsync(0.2))
        {
            var key = run.Pick(SharedKeys.Registers);
            await (run.Random.Next(8) switch
            {
                0 or 1 => GetAsync(run.Pick(SharedKeys.All)),
                2 or 3 => PutAsync(OperationKind.Put, key),
                4 => SwapAsync(run.Random.Next(2) == 0 ? key : run.Pick(SharedKeys.Watched)),
                5 => WriteAsync(Begin(OperationKind.Delete, key), HttpMethod.Delete, body: null),
                _ => WriteAsync(Begin(OperationKind.Increment, run.Pick(SharedKeys.Counters)), HttpMethod.Post, """{"increment":1}"""),
            });
        }
    }

    /// <summary>Reads every key, which shows a write that was lost.</summary>
    public Task ReadAllAsync() => Task.WhenAll(SharedKeys.All.Select(GetAsync));

    private Operation Begin(OperationKind kind, string key) =>
        new(name, kind, key, null, null, run.World.NowUs, 0, Outcome.Fail, null, null);

    private async Task<HttpReply> GetAsync(string key)
    {
        var (get, mustSucceed) = (Begin(OperationKind.Get, key), run.IsHealed);
        var reply = await HttpCall.GetAsync(run.AnyHttp(), $"/kv/{key}");
        WholeRun.Require(!mustSucceed || reply.Outcome == Outcome.Ok, $"Healing: all seems well, but {get}: {reply}");
        run.History.Add(get with { EndUs = run.World.NowUs, Outcome = reply.Outcome, Read = reply["value"], Found = reply.Status == 200 });
        return reply;
    }

    private async Task SwapAsync(string key)
    {
        if (await GetAsync(key) is { Outcome: Outcome.Ok } read)
        {
            var condition = read.Status == 200 ? ("If-Match", $"\"{read["version"]}\"") : ("If-None-Match", "*");
            await PutAsync(OperationKind.CompareAndSwap, key, read["value"], condition);
        }
    }

    private Task PutAsync(OperationKind kind, string key, string? expected = null, params (string, string)[] headers)
    {
        var value = $"{name}-{_values++}".PadRight(run.Settings.HasBursts ? run.Pick([200, 2000]) : 0, '.');
        var put = Begin(kind, key) with { Value = value, Expected = expected };
        return WriteAsync(put, HttpMethod.Put, $$"""{"value":"{{put.Value}}"}""", headers);
    }

    private async Task WriteAsync(Operation write, HttpMethod method, string? body, params (string, string)[] headers)
    {
        var (attempts, mustSucceed) = (run.Random.Next(2) == 0 ? 1 : 4, run.IsHealed);
        headers = attempts == 1 ? headers : [.. headers, ("Idempotency-Key", $"{name}-{_writes++}")];
        for (var attempt = 0; attempt < attempts && write.Outcome != Outcome.Ok; attempt++)
        {
            var isRetry = write.Outcome == Outcome.Unknown;
            var reply = await HttpCall.SendAsync(
                run.AnyHttp(), method, $"/kv/{write.Key}", body, isRetry ? [.. headers, ("Idempotency-Retry", "true")] : headers);
            WholeRun.Require(!mustSucceed || reply.Outcome == Outcome.Ok, $"Healing: all seems well, but {write}: {reply}");
            write = reply.Outcome == Outcome.Fail ? write : write with
            {
                Outcome = reply.Outcome,
                Read = write.Kind == OperationKind.Increment ? reply["value"] : null,
                Found = reply.Outcome != Outcome.Ok ? null
                    : write.Kind == OperationKind.CompareAndSwap ? reply.Status == 200
                    : run.Settings.UsesQuorum ? null // That mode does not look for the record.
                    : (bool?)reply.Json["deleted"],
            };
            if (isRetry && reply.Outcome == Outcome.Ok)
            {
                run.Count("answered after a retry");
            }
        }

        run.History.Add(write with { EndUs = run.World.NowUs });
    }
}
