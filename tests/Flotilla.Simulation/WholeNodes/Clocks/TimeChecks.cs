using Flotilla.Machines;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Clocks;

/// <summary>
/// A client with a correct clock. At all times, records keep their remaining lifetimes, expired ones stay away, and stream ids rise. While
/// the shards' time must be correct, so are absolute expiry times, <c>TIME</c> in scripts and new stream ids.
/// </summary>
internal sealed class TimeChecks(WholeRun run)
{
    private const int Keys = 12;
    private const long LongLifeMs = 10 * TimeSpan.MillisecondsPerDay;
    private const long ShortLifeMs = 3000;
    private const long ToleranceMs = 250;

    private readonly HashSet<int> _expired = [];
    private (long FromMs, long ToMs) _loaded;
    private long _skippedMs;
    private (long Ms, long Sequence) _lastId;
    private int _rounds;

    /// <summary>Whether the clocks of a majority are correct, and have been for long enough.</summary>
    public bool ExpectsRightTime { get; set; } = true;

    private static long NowMs => Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>The cluster was down for so long, as far as it can tell.</summary>
    public void Skip(TimeSpan downtime) => _skippedMs += (long)downtime.TotalMilliseconds;

    public async Task LoadAsync()
    {
        using var redis = new RedisSession(run);
        var fromMs = NowMs;
        await redis.OpenAsync();
        var replies = await redis.CallAsync([.. Enumerable.Range(0, Keys).SelectMany(static key => (string[][])
            [["SET", $"long-{key}", "v", "PX", $"{LongLifeMs}"], ["SET", $"short-{key}", "v", "PX", $"{ShortLifeMs}"]])]);
        WholeRun.Require(Array.TrueForAll(replies, static reply => reply == "+OK"), $"Time: SET gets {string.Join(' ', replies)}");
        _loaded = (fromMs, NowMs);
    }

    public async Task RunAsync()
    {
        using var redis = new RedisSession(run);
        for (; !run.IsOver; await run.PauseAsync(0.3))
        {
            await CheckAsync(redis, run.Random.Next(Keys));
        }
    }

    public async Task CheckAllAsync()
    {
        using var redis = new RedisSession(run);
        for (var key = 0; key < Keys; key++)
        {
            await CheckAsync(redis, key);
        }

        WholeRun.Require(_expired.Count == Keys, $"Time: only {_expired.Count} of {Keys} short-lived records have expired");
    }

    /// <summary>Returns once each record's shard has taken a write.</summary>
    public async Task WriteToAllShardsAsync()
    {
        for (var key = 0; key < Keys; key++)
        {
            var path = $"/kv/{{long-{key}}}written";
            await Claim.WithinAsync(
                20, async () => (await HttpCall.SendAsync(run.AnyHttp(), HttpMethod.Put, path, """{"value":"v"}""")).Status == 200, path);
        }
    }

    private async Task CheckAsync(RedisSession redis, int key)
    {
        await CheckLifetimesAsync(redis, key);
        await CheckStreamAsync(redis);
        if (ExpectsRightTime)
        {
            await CheckAbsoluteTimesAsync(redis);
        }
    }

    private async Task CheckLifetimesAsync(RedisSession redis, int key)
    {
        var requestedMs = NowMs + _skippedMs;
        if (await RequestAsync(redis, ["PTTL", $"long-{key}"], ["EXISTS", $"short-{key}"]) is not [var left, var exists])
        {
            return;
        }

        // Until a shard's first entry after a downtime, a reply may or may not count it.
        var leastMs = _loaded.FromMs + LongLifeMs - NowMs - _skippedMs - ToleranceMs;
        var mostMs = _loaded.ToMs + LongLifeMs - requestedMs + ToleranceMs;
        WholeRun.Require(
            NumberOf(left) >= leastMs && NumberOf(left) <= mostMs, $"Time: long-{key} has {left} ms left, and not {leastMs} to {mostMs}");
        WholeRun.Require(exists == ":0" || !_expired.Contains(key), $"Time: short-{key} has come back");
        if (exists == ":0")
        {
            _expired.Add(key);
        }

        run.Count("lifetime checked");
    }

    private async Task CheckStreamAsync(RedisSession redis)
    {
        if (await RequestAsync(redis, ["XADD", "stream", "MAXLEN", "5", "*", "field", "v"]) is [var reply])
        {
            var id = IdOf(reply);
            WholeRun.Require(id.CompareTo(_lastId) > 0, $"Time: the stream's id {id} follows {_lastId}");
            _lastId = id;
        }
    }

    private async Task CheckAbsoluteTimesAsync(RedisSession redis)
    {
        var key = $"absolute-{++_rounds}";
        var requestedMs = NowMs;
        var endMs = requestedMs + TimeSpan.MillisecondsPerMinute;
        var replies = await RequestAsync(
            redis,
            ["SET", key, "v", "PXAT", $"{endMs}"], ["PTTL", key], ["PEXPIRETIME", key], ["XADD", $"{{{key}}}stream", "*", "field", "v"],
            ["EVAL", "local t = redis.call('TIME') return t[1] * 1000 + math.floor(t[2] / 1000)", "1", key]);
        var answeredMs = NowMs;
        var read = await HttpCall.GetAsync(run.AnyHttp(), $"/kv/{key}");
        if (replies is not [_, var left, var end, var id, var time] || !ExpectsRightTime)
        {
            return;
        }

        long[] times = [endMs - NumberOf(left), IdOf(id).Ms, NumberOf(time)];
        WholeRun.Require(
            Array.TrueForAll(times, ms => ms >= requestedMs - ToleranceMs && ms <= answeredMs + ToleranceMs),
            $"Time: between {requestedMs} and {answeredMs}, PTTL, XADD and TIME of {key} show the times {string.Join(", ", times)}");
        WholeRun.Require(
            NumberOf(end) == endMs && read.Status != 404 && (read.Status != 200 || (long?)read.Json["expiresAtMs"] == endMs),
            $"Time: {key} should end at {endMs}, but PEXPIRETIME says {end}, and HTTP {read}");
        run.Count("absolute time checked");
    }

    // Returns no replies if any command has failed, which only faults may cause.
    private async Task<string[]> RequestAsync(RedisSession redis, params string[][] commands)
    {
        var mustSucceed = run.IsHealed;
        var replies = await redis.OpenAsync() ? await redis.CallAsync(commands) : [null];
        var hasFailed = Array.Exists(replies, static reply => reply is null or ['-', ..]);
        WholeRun.Require(!hasFailed || !mustSucceed || !redis.IsOpen, $"Healing: Redis still answers {string.Join(' ', replies)}");
        return hasFailed ? [] : [.. replies.OfType<string>()];
    }

    private static long NumberOf(string reply) => long.Parse(reply[1..]);

    private static (long Ms, long Sequence) IdOf(string reply)
    {
        var parts = reply[1..].Split('-');
        return (long.Parse(parts[0]), long.Parse(parts[1]));
    }
}
