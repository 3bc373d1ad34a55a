using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Caching;

/// <summary>
/// A run in which clients cache values with <c>CLIENT TRACKING</c>, under the usual faults and changes. Once the cluster is quiet, every
/// cached value must be the stored one. A <see cref="Watcher"/> shares the nodes' feeds with these clients.
/// <para>A later write to a key would hide an invalidation that was lost. So each key is written for a short time only.</para>
/// </summary>
internal sealed class CachingRun(WholeRun run)
{
    private const int ActiveKeys = 6;
    private const int WritesPerKey = 2;

    /// <summary>Longer than any TTL of the run, and than a node may take to notice that it has missed events.</summary>
    private const double QuietSeconds = 4;

    private static readonly string[] TrackingOptions = ["", "NOLOOP", "OPTIN", "BCAST", "BCAST PREFIX k NOLOOP", "REDIRECT"];

    private int _writes;

    /// <summary>The keys that are being written now.</summary>
    public List<string> Keys => [.. Enumerable.Range(_writes / WritesPerKey, ActiveKeys).Select(static number => $"k{number}")];

    /// <summary>A command that returns the value of a key. Some are scripts, which may read the key without declaring it.</summary>
    public string NextRead(string key) => run.Random.Next(8) switch
    {
        0 => $"EVAL_RO return(redis.call('get',KEYS[1])) 1 {key}",
        1 => $"EVAL_RO return(redis.call('get',ARGV[1])) 1 {{{key}}}other {key}",
        _ => $"GET {key}",
    };

    /// <summary>A command that changes one of the <see cref="Keys"/>. No value is written twice.</summary>
    public string NextWrite()
    {
        var key = run.Pick(Keys);
        _writes++;
        return run.Random.Next(6) switch
        {
            0 => $"DEL {key}",
            1 => $"APPEND {key} +{_writes}",
            2 => $"SET {key} v{_writes} PX {100 + run.Random.Next(2000)}",
            _ => $"SET {key} v{_writes}",
        };
    }

    public async Task RunAsync()
    {
        var caching = Array.ConvertAll(TrackingOptions, options => new CachingClient(run, options, this));
        Task[] clients =
        [
            WriteAsync(), WriteAsync(), new HttpWriter(run, "http").RunAsync(), .. caching.Select(static client => client.RunAsync()),
        ];
        var watcher = new Watcher(run);
        _ = run.BeginAsync(watcher.RunAsync());
        await run.StrikeAndHealAsync([.. clients.Select(run.BeginAsync)], new HostFaults(run).RunAsync);
        await new HttpWriter(run, HttpWriter.Last).ReadAllAsync();
        await watcher.CheckAsync();
        await Claim.PassAsync(QuietSeconds);

        using var session = new RedisSession(run);
        foreach (var key in caching.SelectMany(static client => client.Cache.Keys).Distinct(StringComparer.Ordinal).ToList())
        {
            var stored = await ReadAsync(session, key);
            foreach (var client in caching.Where(client => client.Cache.ContainsKey(key)))
            {
                run.Count("cached value checked");
                var cached = ValueOf(client.Cache[key]);
                WholeRun.Require(cached == stored, $"Tracking: the client with '{client.Options}' has {key} = '{cached}', not '{stored}'");
            }
        }
    }

    // The value in a reply to GET; empty for both forms of null.
    private static string ValueOf(string reply) => reply[1..];

    private static async Task<string> ReadAsync(RedisSession session, string key)
    {
        var reply = await session.OpenAsync() ? (await session.CallAsync(["GET", key]))[0] : null;
        WholeRun.Require(reply is ['$' or '_', ..], $"Tracking: a healed cluster answers GET {key} with '{reply}'");
        return ValueOf(reply!);
    }

    private async Task WriteAsync()
    {
        using var session = new RedisSession(run);
        for (; !run.IsOver; await run.PauseAsync(0.1))
        {
            if (await session.OpenAsync())
            {
                _ = await session.CallAsync(NextWrite().Split(' '));
            }
        }
    }
}
