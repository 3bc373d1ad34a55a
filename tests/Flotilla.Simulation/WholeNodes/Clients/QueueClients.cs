using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>
/// Two queues in a Redis database, with blocking workers. A script numbers each job and adds it to both. Workers move the jobs of one to a
/// list of done ones, so their order shows at the end whatever replies were lost. They pop the other plainly.
/// </summary>
internal sealed class QueueClients(WholeRun run)
{
    // Jobs are long, so that the lists have pages. The copy leaves garbage.
    private const string Push = """
        local number = tonumber(redis.call('GET', 'last') or 0) + 1
        redis.call('SET', 'last', number)
        for _, queue in ipairs({'moved', 'popped'}) do redis.call('RPUSH', queue, number .. '/' .. ARGV[1]) end
        redis.call('ZADD', 'numbers', number, ARGV[1])
        if number % 8 == 0 then redis.call('ZRANGESTORE', 'copy', 'numbers', -8, -1) end
        return number
        """;

    private const string Move = "local job = redis.call('LPOP', 'moved') if job then redis.call('RPUSH', 'done', job) end return job";

    private readonly string[] _select = ["SELECT", $"{1 + run.Random.Next(15)}"];
    private readonly List<(string Job, Outcome Outcome, string? Reply)> _pushes = [];
    private readonly List<(string Queue, string Job, long StartUs, long EndUs)> _pops = [];
    private int _lostPops;
    private int _jobs;

    public async Task PushAsync()
    {
        using var session = new RedisSession(run);
        for (; !run.IsOver && !run.Settings.UsesQuorum; await run.PauseAsync(1))
        {
            if (await session.OpenAsync())
            {
                var jobs = Enumerable.Range(0, 1 + run.Random.Next(2)).Select(_ => $"{_jobs++}{new string('x', 200)}").ToArray();
                var replies = await RequestAsync(session, [.. jobs.Select(static job => new[] { "EVAL", Push, "0", job })]);
                _pushes.AddRange(jobs.Zip(replies, static (job, reply) => (job, RedisCall.OutcomeOf(reply), reply)));
            }
        }
    }

    public async Task WorkAsync()
    {
        using var session = new RedisSession(run);
        string[][] commands =
        [
            ["BLPOP", "popped", "1"], ["BLPOP", "none", "popped", "1"],
            ["BLMOVE", "moved", "done", "LEFT", "RIGHT", "1"], ["EVAL", Move, "0"],
        ];
        for (; !run.IsOver && !run.Settings.UsesQuorum; await run.PauseAsync(0.4))
        {
            if (await session.OpenAsync())
            {
                var (command, startUs) = (run.Pick(commands), run.World.NowUs);
                var reply = (await RequestAsync(session, command))[0];
                var (outcome, isPlain) = (RedisCall.OutcomeOf(reply), command[0] == "BLPOP");
                _lostPops += isPlain && outcome == Outcome.Unknown ? 1 : 0;
                run.Count($"queue {command[0]} {(reply == "_" ? "empty" : outcome)}");
                if (outcome == Outcome.Ok && reply != "_")
                {
                    _pops.Add((isPlain ? "popped" : "moved", isPlain ? ItemsOf(reply)[1] : reply![1..], startUs, run.World.NowUs));
                }
            }
        }
    }

    public async Task CheckAsync()
    {
        using var session = new RedisSession(run);
        if (run.Settings.UsesQuorum)
        {
            return;
        }

        WholeRun.Require(await session.OpenAsync(), "Queue: at the end a node is not reached");
        var replies = await RequestAsync(
            session,
            All("ZRANGE", "numbers"), All("ZRANGE", "copy"), All("LRANGE", "done"), All("LRANGE", "moved"), All("LRANGE", "popped"));
        var (numbers, copy, done) = (ItemsOf(replies[0]), ItemsOf(replies[1]), ItemsOf(replies[2]));
        var (jobs, unpopped) = (numbers.Select(static (job, i) => $"{i + 1}/{job}").ToArray(), ItemsOf(replies[4]));
        WholeRun.Require(jobs.SequenceEqual([.. done, .. ItemsOf(replies[3])]), "Queue: a job was lost, repeated or moved out of turn");
        WholeRun.Require(jobs.EndsWith(unpopped), "Queue: the jobs that are left are not the last ones");
        WholeRun.Require(copy.SequenceEqual(numbers.Chunk(8).LastOrDefault(static some => some.Length == 8, [])), "Queue: a wrong copy");
        foreach (var (job, outcome, reply) in _pushes.Where(static push => push.Outcome != Outcome.Unknown))
        {
            var number = Array.IndexOf(numbers, job) + 1;
            WholeRun.Require(outcome == Outcome.Ok ? reply == $":{number}" : number == 0, $"Queue: job {number} was answered {reply}");
        }

        CheckPops("moved", done, mayBeLost: done.Length);
        CheckPops("popped", jobs[..^unpopped.Length], _lostPops);
        await CheckWakingAsync(session);

        static string[] All(string command, string key) => [command, key, "0", "-1"];
    }

    private static string[] ItemsOf(string? reply) =>
        [.. reply![2..^1].Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(static item => item[1..])];

    private void CheckPops(string queue, string[] taken, int mayBeLost)
    {
        var pops = _pops.Where(pop => pop.Queue == queue).Select(pop => (At: Array.IndexOf(taken, pop.Job), pop.StartUs, pop.EndUs));
        var (before, latestStartUs) = (-1, 0L);
        foreach (var (at, startUs, endUs) in pops.Order())
        {
            WholeRun.Require(at > before, $"Queue: job {at + 1} of {queue} went to two workers, or is still there");
            WholeRun.Require(endUs >= latestStartUs, $"Queue: job {at + 1} of {queue} was taken before an earlier one");
            (before, latestStartUs) = (at, Math.Max(latestStartUs, startUs));
        }

        WholeRun.Require(taken.Length - pops.Count() <= mayBeLost, $"Queue: a job of {queue} went to nobody");
    }

    private async Task CheckWakingAsync(RedisSession pusher)
    {
        using var worker = new RedisSession(run);
        WholeRun.Require(await worker.OpenAsync(), "Queue: at the end a node is not reached");
        var pop = RequestAsync(worker, ["BLPOP", "late", "0"]);
        await run.PauseAsync(0.5);
        _ = await RequestAsync(pusher, ["EVAL", "return redis.call('RPUSH', 'late', 'job')", "0"]);
        WholeRun.Require(await pop is ["*[$late $job]"], "Queue: a push has not woken its worker");
    }

    private async Task<string?[]> RequestAsync(RedisSession session, params string[][] commands)
    {
        var mustSucceed = run.IsHealed;
        var replies = (await session.CallAsync([_select, .. commands]))[1..];
        var error = Array.Find(replies, static reply => reply is ['-', ..]);
        WholeRun.Require(!mustSucceed || error is null, $"Healing: all seems well, but a queue answers {error}");
        return replies;
    }
}
