using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Limits;
using Flotilla.Simulation.WholeNodes.Quotas;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Caching;

/// <summary>
/// Clients that cache values with <c>CLIENT TRACKING</c>, under the usual faults and changes, or beside a run of another kind. Once the
/// cluster is quiet, every cached value must be the stored one. A <see cref="Watcher"/> shares the nodes' feeds with these clients.
/// <para>A later write to a key would hide an invalidation that was lost. So each key is written for a short time only.</para>
/// </summary>
internal sealed class CachingRun(WholeRun run)
{
    private const int ActiveKeys = 6;
    private const int WritesPerKey = 2;

    /// <summary>Enough for a small part of the keys, so that cached records are evicted.</summary>
    private const int EvictingQuotaBytes = 1000;

    /// <summary>Longer than any TTL of the run, and than a node may take to notice that it has missed events.</summary>
    private const double QuietSeconds = 4;

    private static readonly string[] TrackingOptions = ["", "NOLOOP", "OPTIN", "BCAST", "BCAST PREFIX k NOLOOP", "REDIRECT"];

    private readonly Watcher _watcher = new(run);
    private CachingClient[] _caching = [];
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

    /// <summary>Runs under the usual faults and changes, and then through the run's disaster, if it has one.</summary>
    public async Task RunAsync()
    {
        if (run.Settings.HasQuotas)
        {
            await new QuotaOperator(run).SetAsync("k", EvictingQuotaBytes, evicts: true);
        }

        _caching = NewCachingClients();
        Task[] clients = [WriteAsync(), WriteAsync(), new HttpWriter(run, "http").RunAsync(), .. StartCaching()];
        clients = run.Settings.HasBursts ? [.. clients, WriteBurstsAsync()] : clients;
        _ = run.BeginAsync(_watcher.RunAsync());
        await run.StrikeAndHealAsync([.. clients.Select(run.BeginAsync)], new HostFaults(run).RunAsync);
        await CheckAsync();
        if (run.Settings.Disaster == Disaster.None)
        {
            return;
        }

        clients = await (run.Settings.Disaster == Disaster.LosesAll ? RestoreAsync() : RecoverAsync());

        // The shared keys are written only before and after the disaster, so their history loses nothing.
        run.Phase = RunPhase.Healed;
        var writer = run.BeginAsync(new HttpWriter(run, "later").RunAsync());
        await Claim.PassAsync(1);
        await run.EndClientsAsync([.. clients, writer]);
        await CheckAsync();
    }

    /// <summary>Runs beside a run of another kind, which brings the faults, the operator and the writes that the watcher sees.</summary>
    public async Task AccompanyAsync(Func<Task> otherRun)
    {
        _caching = NewCachingClients();
        var clients = StartWritingAndCaching();
        _ = run.BeginAsync(_watcher.RunAsync());
        await otherRun();
        await run.EndClientsAsync(clients);
        await CheckAsync();
    }

    // The value in a reply to GET; empty for both forms of null.
    private static string ValueOf(string reply) => reply[1..];

    private static async Task<string> ReadAsync(RedisSession session, string key)
    {
        var reply = await session.OpenAsync() ? (await session.CallAsync(["GET", key]))[0] : null;
        WholeRun.Require(reply is ['$' or '_', ..], $"Tracking: a healed cluster answers GET {key} with '{reply}'");
        return ValueOf(reply!);
    }

    private CachingClient[] NewCachingClients() => Array.ConvertAll(TrackingOptions, options => new CachingClient(run, options, this));

    private Task[] StartCaching() => Array.ConvertAll(_caching, static client => client.RunAsync());

    private Task[] StartWritingAndCaching() => Array.ConvertAll([WriteAsync(), WriteAsync(), .. StartCaching()], run.BeginAsync);

    /// <summary>The clients of the survivor may have cached values that the recovery takes back. Returns the running clients.</summary>
    private async Task<Task[]> RecoverAsync()
    {
        var disaster = new LostMajority(run);
        await disaster.PrepareAsync();
        run.Phase = RunPhase.Faults;
        var clients = StartWritingAndCaching();
        await disaster.StrikeAsync();
        await disaster.RecoverAsync();
        return clients;
    }

    /// <summary>The clients cache that their keys are missing in the new cluster, until they are restored. Returns these clients.</summary>
    private async Task<Task[]> RestoreAsync()
    {
        var backups = new Backups(run);
        await backups.RunAsync();
        run.World.Say("DISASTER: all nodes are lost");
        _watcher.ExpectRestore();
        await run.ReplaceClusterAsync(run.Settings with { Nodes = 3 });

        // A restore needs an empty cluster, and in this phase the clients only read.
        run.Phase = RunPhase.Healing;
        var clients = Array.ConvertAll(StartCaching(), run.BeginAsync);
        await Claim.PassAsync(1);
        await Runs.Healing.AwaitAsync(run, run.BeginAsync(new RestoreOperator(run).RestoreAsync(backups.Made[0])));
        return clients;
    }

    private async Task CheckAsync()
    {
        await new HttpWriter(run, HttpWriter.Last).ReadAllAsync();
        await _watcher.CheckAsync();
        await Claim.PassAsync(QuietSeconds);

        using var session = new RedisSession(run);
        foreach (var key in _caching.SelectMany(static client => client.Cache.Keys).Distinct(StringComparer.Ordinal).ToList())
        {
            var stored = await ReadAsync(session, key);
            foreach (var client in _caching.Where(client => client.Cache.ContainsKey(key)))
            {
                run.Count("cached value checked");
                var cached = ValueOf(client.Cache[key]);
                WholeRun.Require(cached == stored, $"Tracking: the client with '{client.Options}' has {key} = '{cached}', not '{stored}'");
            }
        }
    }

    /// <summary>Writes values that nobody watches. Each of them is larger than the history.</summary>
    private async Task WriteBurstsAsync()
    {
        using var session = new RedisSession(run);
        var value = new string('x', 40_000);
        for (; !run.IsOver; await run.PauseAsync(0.2))
        {
            if (await session.OpenAsync())
            {
                // The hash tag puts the value into the shard of a watched key.
                _ = await session.CallAsync(["SET", $"burst{{{run.Pick(SharedKeys.Registers)}}}", value]);
            }
        }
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
