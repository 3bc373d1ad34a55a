using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>
/// Scripts in one slot, beside all that may come between their run and their commit: expiry, plain writes, and transactions over several
/// slots. Their reads are not in the log, so only the guard keeps them correct.
/// </summary>
internal sealed class ScriptClients(WholeRun run)
{
    private const string Lease = "{script}lease";
    private const string Counter = "{script}count";

    private const string Expire = "for i = 1, 8 do redis.call('SET', '{script}brief' .. i, 1, 'PX', i * ARGV[1]) end";

    // Each lease has a higher number than those before it. Time passes while other nodes count their subscribers.
    private const string Renew = """
        local number = redis.call('GET', KEYS[1])
        for i = 1, 8 do redis.call('EXISTS', '{script}brief' .. i) end
        local _ = redis.call('PUBLISH', 'nobody', '')
        number = number or redis.call('INCR', '{script}leases')
        redis.call('SET', KEYS[1], number, 'PX', ARGV[1])
        return tonumber(number)
        """;

    // Its writes do not name what it reads.
    private const string ReadScript = "local n = tonumber(redis.call('GET', KEYS[1]) or 0) redis.call('SET', '{script}seen', n) return n";

    private const string Add = "local n = (redis.call('GET', KEYS[1]) or 0) + 1 redis.call('SET', KEYS[1], n) return n";

    // Returns how many members are in both sets, or were lost.
    private const string Pick = """
        if redis.call('EXISTS', KEYS[1]) == 0 then
          redis.call('DEL', '{script}taken')
          for i = 1, 20 do redis.call('SADD', KEYS[1], 'member' .. i) end
        end
        redis.call('SRANDMEMBER', KEYS[1])
        redis.call('SADD', '{script}taken', redis.call('SPOP', KEYS[1]))
        return 20 - #redis.call('SUNION', KEYS[1], '{script}taken')
        """;

    private readonly HashSet<long> _sums = [];
    private long _highestCount;
    private long _newestLease;
    private long _endedLease; // A reader has found no lease after this one was seen.

    /// <summary>Renews a short lease, while another client reads it.</summary>
    public async Task RenewAsync()
    {
        using var renewer = new RedisSession(run);
        using var reader = new RedisSession(run);
        for (; !run.IsOver && !run.Settings.UsesQuorum; await run.PauseAsync(1))
        {
            if (await renewer.OpenAsync() && await reader.OpenAsync())
            {
                _ = await RequestAsync(renewer, ["EVAL", Expire, "1", Lease, $"{run.Pick([1, 2, 5])}"]);
                var renewals = RenewTwiceAsync(renewer);
                for (var i = 0; i < 10 && reader.IsOpen && !renewals.IsCompleted; i++)
                {
                    await SeeLeaseAsync(reader, ["GET", Lease]);
                }

                await renewals;
            }
        }
    }

    /// <summary>Counts in all ways, and picks members by chance.</summary>
    public async Task CountAsync()
    {
        using var session = new RedisSession(run);
        string[][][] steps =
        [
            [["EVAL", Add, "1", Counter]], [["EVAL", ReadScript, "1", Counter]], [["INCR", Counter]], [["EVAL", Pick, "1", "{script}pool"]],
            [["MULTI"], ["INCR", "elsewhere"], ["INCR", Counter], ["EXEC"], ["EVAL", ReadScript, "1", Counter]],
            [["WATCH", Counter], ["MULTI"], ["EVAL", Add, "1", Counter], ["EXEC"]],
        ];
        for (; !run.IsOver && !run.Settings.UsesQuorum; await run.PauseAsync(0.5))
        {
            if (await session.OpenAsync())
            {
                await CountAsync(session, run.Pick(steps));
            }
        }
    }

    private static long? NumberOf(string? reply) =>
        RedisCall.OutcomeOf(reply) == Outcome.Ok && long.TryParse(reply!.TrimEnd(']').Split(':', '$')[^1], out var number) ? number : null;

    private async Task RenewTwiceAsync(RedisSession session)
    {
        for (var i = 0; i < 2 && session.IsOpen; i++)
        {
            await SeeLeaseAsync(session, ["EVAL", Renew, "1", Lease, $"{1 + run.Random.Next(run.Pick([8, 40]))}"]);
        }
    }

    private async Task SeeLeaseAsync(RedisSession session, string[] command)
    {
        var newestBefore = _newestLease;
        var endedBefore = _endedLease;
        var reply = (await RequestAsync(session, command))[0];
        _endedLease = reply == "_" ? Math.Max(_endedLease, newestBefore) : _endedLease;
        if (NumberOf(reply) is { } lease)
        {
            WholeRun.Require(lease > endedBefore && lease >= newestBefore, $"Script: lease {lease} is back after it had ended");
            run.Count(lease == newestBefore ? "lease of a script seen again" : "lease of a script begun");
            _newestLease = Math.Max(_newestLease, lease);
        }
    }

    private async Task CountAsync(RedisSession session, string[][] commands)
    {
        var least = _highestCount;
        foreach (var (command, reply) in commands.Zip(await RequestAsync(session, commands)))
        {
            if (NumberOf(reply) is not { } number)
            {
                continue;
            }

            if (command is [_, Pick, ..])
            {
                WholeRun.Require(number == 0, "Script: replicas have popped another member than the script saw");
                continue;
            }

            var isRight = command is [_, ReadScript, ..] ? number >= least : number > least && _sums.Add(number);
            WholeRun.Require(isRight, $"Script: a counter is {number} after it was {least}, or a sum came twice");
            least = number;
            _highestCount = Math.Max(_highestCount, number);
        }
    }

    private async Task<string?[]> RequestAsync(RedisSession session, params string[][] commands)
    {
        var mustSucceed = run.IsHealed;
        var replies = await session.CallAsync(commands);
        var error = Array.Find(replies, static reply => reply is ['-', ..]);
        WholeRun.Require(!mustSucceed || error is null, $"Healing: all seems well, but a script's client gets {error}");
        return replies;
    }
}
