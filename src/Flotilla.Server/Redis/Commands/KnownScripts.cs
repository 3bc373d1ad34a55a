using System.Text;
using Flotilla.Scripts;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Server.Redis.Commands;

/// <summary>This node's cache of the Lua scripts that the cluster has stored (<see cref="StoredScripts"/>). Thread-safe.</summary>
/// <remarks>
/// The stored scripts have a generation, which changes when they are flushed. The cache is trusted for a short lease, and then its
/// generation is compared with the stored one. <c>SCRIPT FLUSH</c> waits for one lease, so that no node still trusts its cache afterwards.
/// While the stored scripts are unreachable, cached scripts and <c>EVAL</c> keep working. Their requests to the
/// stored scripts are called optional: such a request has a short timeout, and the client does not see its failure.
/// </remarks>
internal sealed class KnownScripts(ScriptEngine engine)
{
    public const string NoScript = "NOSCRIPT No matching script. Please use EVAL.";

    private const int LeaseMs = 250;
    private const int OptionalTimeoutMs = 500;
    private const int PauseAfterFailureMs = 5000;
    private const int MaxKnown = 10_000;

    private readonly Lock _lock = new();
    private readonly HashSet<string> _known = new(StringComparer.Ordinal); // The SHA-1s. The engine keeps the compiled scripts.
    private readonly long _began = Machine.Current.GetTimestamp();
    private string _generation = "";
    private double _leaseEndMs;
    private double _retryAtMs; // After a failed request, no optional request is sent before this time.

    private double NowMs => Machine.Current.GetElapsedTime(_began).TotalMilliseconds;

    /// <summary>Finds a script by its SHA-1, in the cache or among the stored scripts. Returns an error if that fails.</summary>
    public async ValueTask<(Script? Script, string? Error)> FindAsync(RedisClient client, ReadOnlyMemory<byte> name)
    {
        if (name.Length != Script.ShaLength)
        {
            return (null, NoScript);
        }

        var sha = Encoding.Latin1.GetString(name.Span).ToLowerInvariant();
        if (await FindCachedAsync(client, sha) is { } known)
        {
            return (known, null);
        }

        var (fields, error) = await RequestAsync(client, StoredScripts.Read(sha), isOptional: false);

        // Field 0 is the generation, so the text of a script can only be in a later field.
        var found = fields.FindLastIndex(text => !text.IsEmpty && Script.ShaOf(text.Span) == sha);
        return found > 0 ? Remember(await CompileAsync(fields[found])) : (null, error ?? NoScript);
    }

    /// <summary>
    /// Compiles and stores a script. A failure to store it is an error only for <c>SCRIPT LOAD</c> (<c>isLoaded</c>), not for <c>EVAL</c>.
    /// </summary>
    public async ValueTask<(Script? Script, string? Error)> AddAsync(RedisClient client, ReadOnlyMemory<byte> text, bool isLoaded)
    {
        if (!isLoaded && await FindCachedAsync(client, Script.ShaOf(text.Span)) is { } known)
        {
            return (known, null);
        }

        var compiled = await CompileAsync(text);
        if (compiled.Script is { } script && (isLoaded || NowMs >= _retryAtMs))
        {
            var write = StoredScripts.Write(script, isLoaded, $"{Machine.Current.Random.NextInt64():x}");
            var (_, error) = await RequestAsync(client, write, isOptional: !isLoaded);
            if (isLoaded && error is not null)
            {
                compiled = (null, error);
            }
        }

        return Remember(compiled);
    }

    /// <summary>Removes all scripts of the cluster, or returns the error.</summary>
    public async ValueTask<string?> FlushAsync(RedisClient client)
    {
        var (_, error) = await RequestAsync(client, StoredScripts.Flush(), isOptional: false);
        await Machine.Current.Delay(LeaseMs);
        return error;
    }

    private async ValueTask<(Script? Script, string? Error)> CompileAsync(ReadOnlyMemory<byte> text)
    {
        await Task.Yield(); // Compiling may take too long for an event loop.
        return engine.Compile(text.Span, out var error) is { } script ? (script, null) : (null, error);
    }

    private (Script? Script, string? Error) Remember((Script? Script, string? Error) compiled)
    {
        lock (_lock)
        {
            if (_known.Count >= MaxKnown)
            {
                _known.RemoveWhere(sha => !engine.Has(sha));
            }

            if (compiled.Script is { } script)
            {
                _known.Add(script.Sha);
            }

            return compiled;
        }
    }

    private async ValueTask<Script?> FindCachedAsync(RedisClient client, string sha)
    {
        // The lease is over. Read the generation, which empties the cache if the scripts have been flushed.
        if (NowMs >= Math.Max(_leaseEndMs, _retryAtMs) && Knows(sha))
        {
            _ = await RequestAsync(client, StoredScripts.Read(null), isOptional: true);
        }

        return Knows(sha) ? engine.Find(sha) : null;
    }

    private bool Knows(string sha)
    {
        lock (_lock)
        {
            return _known.Contains(sha);
        }
    }

    private async ValueTask<(List<ReadOnlyMemory<byte>> Fields, string? Error)> RequestAsync(
        RedisClient client, Command request, bool isOptional)
    {
        var requestedMs = NowMs;
        var options = isOptional ? client.State.Options with { TimeoutMs = OptionalTimeoutMs } : client.State.Options;
        var answer = await client.Served.Gateway.ExecuteAsync(request, options);
        if (answer.Result.Code != ResultCode.Ok)
        {
            _retryAtMs = NowMs + PauseAfterFailureMs;
            return ([], RedisErrors.Of(in answer));
        }

        // The first field of a reply is the generation. The reply is empty if a flush that found no scripts was retried, because the shard
        // keeps no reply for such a flush.
        var fields = answer.Result.Value.IsEmpty ? [] : StoredScripts.FieldsOf(in request, answer.Result);
        var generation = Encoding.ASCII.GetString(fields.FirstOrDefault().Span);
        lock (_lock)
        {
            if (generation != _generation)
            {
                _known.Clear();
            }

            _generation = generation;
            _leaseEndMs = requestedMs + LeaseMs;
            _retryAtMs = 0;
        }

        return (fields, null);
    }
}
