using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Quotas;

/// <summary>Scripts fill lists in a database that evicts, and count themselves in a key that an inner quota protects.</summary>
internal sealed class CachingScripts(WholeRun run)
{
    public const string Database = "{redis:7}";
    public const string Kept = Database + "kept:";

    /// <summary>A list grows by ten items, so any other length shows an eviction of a part.</summary>
    private const string Script = """
        for i = 1, 10 do redis.call('rpush', ARGV[1], ('x'):rep(ARGV[2])) end
        assert(#redis.call('lrange', ARGV[1], 0, -1) % 10 == 0)
        return redis.call('incr', 'kept:count')
        """;

    private long _highest;

    public async Task RunAsync()
    {
        using var session = new RedisSession(run) { Database = 7 };
        for (; !run.IsOver; await run.PauseAsync(0.1))
        {
            var least = _highest;
            string[] eval = ["EVAL", Script, "0", $"list{run.Random.Next(12)}", $"{run.Pick<int>([5, 50, 300])}"];
            var reply = await session.OpenAsync() ? (await session.CallAsync(eval))[0] : null;
            WholeRun.Require(reply?.Contains("script:", StringComparison.Ordinal) != true, $"Quota: a script gets {reply}");
            if (reply is [':', .. var digits])
            {
                WholeRun.Require(long.Parse(digits) > least, $"Quota: a protected counter gives {digits} after {least}");
                _highest = Math.Max(_highest, long.Parse(digits));
                run.Count("script beside evictions");
            }
        }
    }

    /// <summary>A disaster may have taken back any number of scripts.</summary>
    public void Rewind() => _highest = 0;
}
