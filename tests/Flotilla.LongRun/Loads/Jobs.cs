using System.Collections.Concurrent;
using Flotilla.LongRun.Cluster;
using StackExchange.Redis;

namespace Flotilla.LongRun.Loads;

/// <summary>
/// A job queue of a Redis application. A Redis client repeats nothing, so a job whose push got no answer may be done once or never. A job
/// that the cluster has refused is never done. Every other job is done once.
/// </summary>
internal sealed class Jobs(IDatabase[] nodes) : Load
{
    private const string Finish = """
        redis.call('hincrby', 'done', ARGV[1], 1)
        return redis.call('lrem', 'active', 1, ARGV[1])
        """;

    private readonly ConcurrentDictionary<long, Outcome> _failed = [];
    private readonly ConcurrentDictionary<long, bool> _finished = [];
    private long _pushed;
    private long _workInDoubt;

    private enum Outcome
    {
        Acknowledged,
        Refused,
        Unknown,
    }

    protected override Step[] Steps => [new(5, 25, (_, random) => PushAsync(random)), new(5, 35, (_, random) => WorkAsync(random))];

    public static async Task<Jobs> ConnectAsync(Fleet fleet)
    {
        var token = (await File.ReadAllTextAsync(fleet.TokenOf("shop"))).Trim();
        return new Jobs(await Task.WhenAll(fleet.Nodes.Select(async node =>
        {
            var options = ConfigurationOptions.Parse($"{node.Resp},ssl=true,user=shop,abortConnect=false,tieBreaker=,configChannel=");
            options.Password = token;
            options.BacklogPolicy = BacklogPolicy.FailFast;
            options.CheckCertificateRevocation = false;
            options.TrustIssuer(fleet.Authority);
            return (await ConnectionMultiplexer.ConnectAsync(options)).GetDatabase(1);
        })));
    }

    public override async Task<string> CheckAsync()
    {
        // Workers have lost the answers for the jobs that are still active.
        var redis = AnyNode(Random.Shared);
        var active = await redis.ListRangeAsync("active");
        Claim.That(active.Length <= _workInDoubt, $"{active.Length} jobs are active after only {_workInDoubt} failed calls");
        foreach (var job in active)
        {
            Claim.That(!_finished.ContainsKey((long)job), $"job {job} is active again");
            await FinishAsync(redis, job);
        }

        while (await TakeAsync(redis) is { IsNull: false } job)
        {
            await FinishAsync(redis, job);
        }

        var done = await redis.HashScanAsync("done", pageSize: 1000)
            .ToDictionaryAsync(static job => (long)job.Name, static job => job.Value);
        for (var job = 1L; job <= _pushed; job++)
        {
            var times = (long)done.GetValueOrDefault(job, 0);
            var outcome = _failed.GetValueOrDefault(job, Outcome.Acknowledged);
            Claim.That(
                (outcome, times) is (Outcome.Acknowledged, 1) or (Outcome.Refused, 0) or (Outcome.Unknown, 0 or 1),
                $"job {job} was done {times} times, and its push was {outcome}");
        }

        Claim.That(_failed.Count < _pushed / 10, $"{_failed.Count} of {_pushed} pushes have failed");
        return $"{done.Count:N0} jobs were done once; {_failed.Count:N0} pushes were refused or got no answer";
    }

    private static Task<RedisValue> TakeAsync(IDatabase redis) => redis.ListMoveAsync("waiting", "active", ListSide.Right, ListSide.Left);

    // Null for a failure that no outage explains.
    private static Outcome? OutcomeOf(Exception failure) => (failure, failure.Message.Split(' ')[0]) switch
    {
        (RedisConnectionException or RedisTimeoutException, _) or (RedisServerException, "UNCERTAIN") => Outcome.Unknown,
        (RedisServerException, "CLUSTERDOWN" or "UNAVAILABLE" or "TRYAGAIN" or "LOADING") => Outcome.Refused,
        _ => null,
    };

    private IDatabase AnyNode(Random random) => nodes.OrderByDescending(node => (node.Multiplexer.IsConnected, random.Next())).First();

    private async Task FinishAsync(IDatabase redis, RedisValue job)
    {
        Claim.That((long)await redis.ScriptEvaluateAsync(Finish, values: [job]) == 1, $"job {job} was taken, but is not active");
        Claim.That(_finished.TryAdd((long)job, true), $"job {job} was handed out twice");
    }

    private async Task PushAsync(Random random)
    {
        var job = Interlocked.Increment(ref _pushed);
        try
        {
            await AnyNode(random).ListLeftPushAsync("waiting", job);
        }
        catch (Exception failure) when (OutcomeOf(failure) is { } outcome)
        {
            _failed[job] = outcome;
        }
    }

    private async Task WorkAsync(Random random)
    {
        var redis = AnyNode(random);
        try
        {
            if (await TakeAsync(redis) is { IsNull: false } job)
            {
                await FinishAsync(redis, job);
            }
        }
        catch (Exception failure) when (OutcomeOf(failure) is not null)
        {
            Interlocked.Increment(ref _workInDoubt); // The job may stay among the active ones.
        }
    }
}
