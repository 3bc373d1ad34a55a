using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>Sends Redis commands for the shared keys alone, in pipelines and in transactions, and records the history.</summary>
internal sealed class RedisWriter(WholeRun run, string name)
{
    private int _values;

    public async Task RunAsync()
    {
        using var session = new RedisSession(run, isCluster: run.Random.Next(3) == 0);
        for (; !run.IsOver; await run.PauseAsync(0.15))
        {
            if (await session.OpenAsync())
            {
                await (run.Random.Next(4) switch
                {
                    0 => SwapAsync(session, run.Pick(SharedKeys.Watched)),
                    1 => SendAsync(session, [AnyCall()]),
                    2 => SendAsync(session, [.. SharedKeys.All.Where(_ => run.Random.Next(2) == 0).Select(RedisCall.Get), AnyGet()]),
                    _ => SendAsync(session, [AnyCall(), AnyCall(), AnyCall()]),
                });
            }
        }
    }

    private string NewValue() => $"{name}-{_values++}";

    private RedisCall AnyGet() => RedisCall.Get(run.Pick(SharedKeys.All));

    private RedisCall AnyCall() => run.Random.Next(3) == 0
        ? RedisCall.ForCounter(run.Pick(SharedKeys.Counters), run.Random)
        : RedisCall.ForRegister(run.Pick(SharedKeys.Registers), NewValue(), run.Random);

    private async Task<string?[]> SendAsync(RedisSession session, RedisCall[] calls)
    {
        var (startUs, mustSucceed) = (run.World.NowUs, run.IsHealed);
        var replies = await session.CallAsync([.. calls.Select(static call => call.Words)]);
        foreach (var (call, reply) in calls.Zip(replies))
        {
            var isError = reply is ['-', ..] && !reply.StartsWith("-MOVED", StringComparison.Ordinal);
            WholeRun.Require(!(mustSucceed && isError), $"Healing: all seems well, but {call.Words[0]} {call.Key} gets {reply}");
            run.History.AddRange(call.Tell(name, startUs, run.World.NowUs, reply));
        }

        return replies;
    }

    /// <summary>As some libraries do, it goes on after a <c>WATCH</c> that has failed. Then the transaction must do nothing.</summary>
    private async Task SwapAsync(RedisSession session, string key)
    {
        var watched = (await session.CallAsync(["UNWATCH"], ["WATCH", key]))[1];
        var read = default(string);
        for (; session.IsOpen && !run.IsOver && read is null or ['-', not 'M', ..]; await run.PauseAsync(0.05))
        {
            read = (await SendAsync(session, [RedisCall.Get(key)]))[0];
        }

        if (!session.IsOpen || read is not [not '-', ..])
        {
            return;
        }

        run.Count(watched == "+OK" ? "transaction" : "transaction after a failed WATCH");
        await Claim.PassAsync(watched == "+OK" ? 0.02 : 1); // Time for others to change the key.
        var (call, startUs) = (RedisCall.ForWatched(key, RedisCall.TextOf(read), NewValue()), run.World.NowUs);
        var replies = await session.CallAsync(["MULTI"], call.Words, ["EXEC"]);
        run.History.AddRange(call.TellTransaction(name, startUs, run.World.NowUs, replies[^1]));
    }
}
